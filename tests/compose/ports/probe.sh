up
until_true on_host curl -sf -m 2 http://127.0.0.1:8001/
for port in 8001 8002 8003 8004 8005; do
  for address in 127.0.0.1 "$HOST_ADDRESS" "$SECOND_ADDRESS"; do
    echo "$address:$port $(on_host curl -sf -m 2 "http://$address:$port/" || echo closed)"
  done
done
