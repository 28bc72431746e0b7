up
inside client 'wget -qO- http://127.0.0.1:7100/passwd'
inside app 'cat /app.conf'
on_host curl -sf -m 2 "http://$HOST_ADDRESS:8005/passwd" || echo closed
mkdir -p "$project/certs"
echo key >"$project/certs/site.pem"
up
inside app 'cat /certs/site.pem'
