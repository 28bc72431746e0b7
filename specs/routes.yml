# HTTP routes: every node serves these hosts on port 80. NODE is the address of any of them.
# In `make demo`, whose shop has that port, write NODE:8088.
#
#   swarmctl deploy site -c specs/routes.yml
#   swarmctl ingress ls
#   curl -H 'Host: www.example.test' http://NODE/                       a task of web, by turns
#   curl -H 'Host: www.example.test' -H 'X-Beta: 1' http://NODE/        the task of beta
#   curl -H 'Host: www.example.test' -u demo:myPassword http://NODE/admin
#   curl -H 'Host: example.test' -i http://NODE/                        a redirect
#   curl -H 'Host: www.example.test' 'http://NODE/sleep?ms=15000' &
#   swarmctl restart site_web                                           waits for that request
version: "3.13"

services:
  web:
    image: swarm-demo/probe:1
    command: ["serve"]
    # Far less than a long request takes: the ingress, not the program, lets it finish.
    stop_grace_period: 100ms
    deploy:
      replicas: 3
      update_config:
        monitor: 1s
      x-drain: 1m
      x-routes:
        - host: www.example.test
          port: 8080
          compress: true
        - host: example.test
          redirect: http://www.example.test

  beta:
    image: swarm-demo/probe:1
    command: ["serve"]
    hostname: beta
    deploy:
      update_config:
        monitor: 1s
      x-routes:
        - host: www.example.test
          header: "X-Beta: 1"
          port: 8080
        - host: www.example.test
          path: /admin
          strip_path: true
          port: 8080
          rate_limit: 10/s
          basic_auth: demo:$$2y$$05$$c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC
