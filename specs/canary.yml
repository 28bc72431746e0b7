# A canary: a new version gets a tenth of the requests, then half, and goes back if it is worse.
# NODE is the address of any node; in `make demo`, write NODE:8088.
#
#   swarmctl deploy try -c specs/canary.yml
#   while sleep 0.05; do curl -s -H 'Host: shop.localhost' http://NODE/health; echo; done    keep it running
#   swarmctl service update --args 'serve --failing' try_web    fails its share of the requests, and goes back
#   swarmctl service update --env-add VERSION=2 try_web         passes both steps, and waits for you
#   swarmctl rollout status try_web
#   swarmctl rollout promote try_web
#   swarmctl events --service try_web
version: "3.13"

services:
  web:
    image: swarm-demo/probe:1
    command: ["serve"]
    # Here only the requests show that a version is bad.
    healthcheck:
      disable: true
    deploy:
      replicas: 4
      x-routes:
        - {host: shop.localhost, port: 8080}
      x-canary:
        steps: [10%, 50%]
        # Short, to be watched. The defaults are 1m and 50.
        interval: 20s
        min_requests: 20
        # curl -H 'X-Canary: 1' always reaches the new version.
        header: X-Canary=1
        manual: true
