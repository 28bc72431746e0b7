up
address=$(inside proxy '/usr/bin/curl -sSfG --unix-socket /var/run/docker.sock http://engine/containers/json \
  --data-urlencode '\''filters={"label":["proxied"]}'\' | jq -er 'first(.[0].NetworkSettings.Networks[]).IPAddress')
inside proxy "/usr/bin/curl -sSf --max-time 5 http://$address:7000/"
