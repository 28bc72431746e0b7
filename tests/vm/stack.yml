# What the machines run. The mounts and the user of `db` need most of what the unit's sandbox allows.
services:
  web:
    image: localhost/box:1
    command: [httpd, -f, -p, "8000", -h, /www]
    ports: ["8080:8000"]
    deploy:
      mode: global
      x-routes:
        - host: web.example.test
          port: 8000
  db:
    image: localhost/box:1
    command: [httpd, -f, -p, "8000", -h, /]
    user: "7:7"
    ports: ["8081:8000"]
    secrets:
      - { source: word, uid: "7", gid: "7", mode: 0400 }
    volumes:
      - data:/data
      - { type: bind, source: /home/made/by/agent, target: /bound, bind: { create_host_path: true } }
    deploy:
      placement:
        constraints: [node.hostname == w1]
secrets:
  word:
    file: word
volumes:
  data:
