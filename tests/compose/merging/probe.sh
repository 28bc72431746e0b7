up
for service in base cleared bare; do
  inside "$service" 'id -u; echo "$UNSET_HERE,$KEPT"; ps -o args | grep ^sleep'
done
