x-client: &client {image: "busybox:test", init: true, restart: always, command: sleep 1000}
services:
  web:
    <<: *client
    command:
      - sh
      - -c
      - |
        # httpd takes no names.
        address=$$(ping -c 1 -W 1 web | sed -n '1s/.*(\(.*\)).*/\1/p')
        exec httpd -f -p "$${address:?}:7000" -h /srv/site
    networks: [default, backend]
    ports: ["8010:7000"]
  outer: *client
  resolver:
    <<: *client
    dns: 127.0.0.1
    command: /usr/sbin/dnsmasq -k -u nobody --no-resolv --pid-file= --address=/own.test/127.0.0.7
  both: {<<: *client, networks: [backend, default]}
networks:
  backend: {internal: true}
