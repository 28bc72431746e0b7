up
for service in default blog shop; do
  inside "$service" 'echo "$APP"; stat -c %t,%T /dev/stick'
done
