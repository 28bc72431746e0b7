x-sleeper: &sleeper {image: "busybox:test", init: true, restart: always, command: [sleep, "900"]}
services:
  proxy:
    <<: *sleeper
    network_mode: host
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
  app:
    <<: *sleeper
    command: [httpd, -f, -p, "7000", -h, /srv/site]
    labels: {proxied: "true"}
