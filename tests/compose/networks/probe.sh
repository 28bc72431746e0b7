up
until_true on_host curl -fsS -m 2 "http://$HOST_ADDRESS:8010/"
for client in outer both; do
  inside $client "printf '$client: '; timeout 5 wget -qO- http://web:7000/"
done
