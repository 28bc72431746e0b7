# Probes: the agent checks each replica over HTTP and TCP, so the image needs no shell and no curl.
#
#   swarmctl deploy probes -c specs/probes.yml
#   curl -s http://NODE:8091/                     who answers? (again and again: both)
#   swarmctl exec probes_web.1 probe get --method POST http://127.0.0.1:8080/fail
#   swarmctl service ps probes_web                replica 1 is not ready: it runs, and gets no requests
#   swarmctl exec probes_web.1 probe get --method POST http://127.0.0.1:8080/recover
services:
  web:
    image: swarm-demo/probe:1
    command: ["serve", "--port", "8080"]
    ports:
      - "8091:8080"
    x-probes:
      # A version that is not ready within a minute has failed, and its update is rolled back.
      startup: {http: 8080/ready, start_period: 1m}
      # No requests while this fails.
      readiness: {http: 8080/ready, interval: 1s, retries: 2}
      # Replaced when this fails.
      liveness: {tcp: 8080}
    deploy:
      replicas: 2
      update_config:
        order: start-first
        failure_action: rollback
