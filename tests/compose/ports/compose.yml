services:
  web:
    image: busybox:test
    init: true
    restart: always
    command: [sh, -c, "mkdir /www; echo open >/www/index.html; exec httpd -f -p 7000 -h /www"]
    ports: ["8001:7000", "127.0.0.1:8002:7000", "${HOST_ADDRESS}:8003:7000", "0.0.0.0:8004:7000"]
  bound:
    extends: web
    ports: !override ["8005:7000"]
    networks: [local]
networks:
  local:
    driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}
