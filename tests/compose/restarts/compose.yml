version: "3"
x-base: &base {image: "busybox:test", init: true, volumes: ["starts:/starts"]}
services:
  template:
    <<: *base
    command: [sh, -c, "echo started >>/starts/template"]
  repeated:
    <<: *base
    restart: always
    command: [sh, -c, "echo started >>/starts/repeated; [ $$(wc -l </starts/repeated) -lt 2 ] || exec sleep 900; sleep 15"]
  mongo:
    <<: *base
    restart: always
    command: [httpd, -f, -p, "7000", -h, /bin]
    volumes: ["data:/data/db"]
  init:
    <<: *base
    restart: on-failure
    command: [sh, -c, "until wget -qO/dev/null http://mongo:7000/sh; do sleep 1; done; echo started >>/starts/init"]
    volumes: ["data:/data/db", "starts:/starts"]
volumes:
  data:
  starts:
