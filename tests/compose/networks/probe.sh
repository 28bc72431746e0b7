up
until_true on_host curl -fsS -m 2 "http://$HOST_ADDRESS:8010/"
for client in outer both; do
  inside $client "printf '$client: '; timeout 5 wget -qO- http://web:7000/"
done
until_true inside resolver 'ping -c 1 own.test'
inside resolver 'ping -c 1 own.test | head -n 1'
