up
address=$(inside proxy '/usr/bin/curl -sG --unix-socket /var/run/docker.sock http://engine/containers/json \
  --data-urlencode filters={\"label\":[\"proxied\"]}' | jq -r 'first(.[0].NetworkSettings.Networks[]).IPAddress')
inside proxy "wget -qO- -T 5 http://$address:7000/" || echo unreachable
