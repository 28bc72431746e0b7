# Autoscaling and rebalancing: the number of tasks follows the load, and their places follow the nodes.
#
#   swarmctl deploy auto -c specs/scaling.yml
#   swarmctl scale auto_load=1                       requests begin; web grows within two minutes
#   swarmctl explain auto_web                        its load, and why it last scaled
#   swarmctl node drain w1
#   swarmctl node update --availability active w1    after 30 s tasks move back, one at a time
#   swarmctl scale auto_load=0                       web shrinks
#   swarmctl events --service auto_web
version: "3.13"

services:
  web:
    image: swarm-demo/probe:1
    command: ["serve"]
    deploy:
      x-autoscale:
        min: 2
        max: 6
        cpu: 60%
        # Short, to be watched. The default is 5m.
        down_after: 1m
      resources:
        reservations:
          cpus: "0.01"
      # A task that moves keeps serving until its replacement runs.
      update_config:
        order: start-first

  load:
    image: swarm-demo/probe:1
    command: ["get", "--times", "1000000", "http://web:8080/bytes?n=0"]
    deploy:
      replicas: 0
      x-rebalance: false
      resources:
        limits:
          cpus: "0.2"
