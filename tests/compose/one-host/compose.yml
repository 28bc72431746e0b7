x-sleeper: &sleeper {image: "busybox:test", init: true, restart: always, command: [sleep, "900"]}
services:
  server:
    <<: *sleeper
    network_mode: host
    command: [httpd, -f, -p, "127.0.0.1:7100", -h, /etc]
    ports: ["7100:7100"]
    volumes: ["./server:/data"]
  client:
    <<: *sleeper
    network_mode: host
    volumes: ["./client:/data"]
  render:
    image: busybox:test
    command: [sh, -c, "sleep 3; echo rendered >/out/app.conf"]
    volumes: ["./generated:/out"]
  app:
    <<: *sleeper
    depends_on: {render: {condition: service_completed_successfully}}
    volumes: ["./generated/app.conf:/app.conf:ro", "./certs:/certs:ro"]
  hidden:
    <<: *sleeper
    command: [httpd, -f, -p, "7000", -h, /etc]
    ports: ["8005:7000"]
    networks: [back]
networks:
  back: {internal: true}
