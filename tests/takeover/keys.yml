# Swarm stores many of these keys in another spelling than clients send. That must replace no task.
version: "3.13"
services:
  many:
    image: localhost/box:1
    init: true
    entrypoint: [httpd]
    command: [-f, -p, "9001"]
    user: "7:7"
    hostname: "many{{.Task.Slot}}"
    working_dir: /tmp
    environment: {B: "2", A: "1", EMPTY: ""}
    labels: {tier: back}
    cap_add: [NET_RAW, CHOWN]
    cap_drop: [MKNOD]
    dns_search: [example.test]
    extra_hosts: ["b.test:192.0.2.2", "a.test:192.0.2.1"]
    sysctls: {net.core.somaxconn: "512"}
    ulimits: {nproc: 1000, nofile: {soft: 512, hard: 1024}}
    stop_grace_period: 3s
    stop_signal: SIGINT
    read_only: true
    healthcheck: {disable: true}
    logging: {driver: json-file, options: {max-size: 1m}}
    depends_on: [once]
    networks:
      fixed: {aliases: [other]}
      default:
    ports:
      - {target: 9001, published: 9001, mode: host}
      - {target: 9000, published: 9000, mode: host, protocol: udp}
    secrets: [word, {source: word, target: again, uid: "7", mode: 0400}]
    configs: [{source: page, target: /z}, {source: page, target: /a}]
    volumes:
      - {type: volume, source: data, target: /data, volume: {nocopy: true}}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1000000}}
      - {type: bind, source: /etc/hostname, target: /host, read_only: true, consistency: cached}
      - ./keys.yml:/keys.yml:ro
      - /etc/passwd:/passwd:ro
    deploy:
      endpoint_mode: dnsrr
      resources: {limits: {cpus: "0.5", memory: 64M, pids: 100}, reservations: {memory: 8M}}
      restart_policy: {delay: 1s}
      update_config: {parallelism: 2}
      placement: {max_replicas_per_node: 1, preferences: [{spread: node.labels.zone}]}
  once:
    image: localhost/box:1
    command: [sh, -c, "echo once >>/runs/log"]
    volumes: ["/var/runs:/runs"]
    deploy: {endpoint_mode: dnsrr, restart_policy: {condition: none}}
  job:
    image: localhost/box:1
    command: [sh, -c, "echo job >>/runs/log"]
    volumes: ["/var/runs:/runs"]
    deploy: {endpoint_mode: dnsrr, mode: replicated-job}
  everywhere:
    image: localhost/box:1
    command: [sh, -c, "echo everywhere >>/runs/log"]
    networks: [host]
    volumes: ["/var/runs:/runs"]
    deploy: {endpoint_mode: dnsrr, mode: global-job}
networks:
  fixed:
    ipam: {config: [{subnet: 172.29.5.0/24}]}
  host: {external: true}
volumes:
  data:
secrets:
  word: {file: keys.yml}
configs:
  page: {file: keys.yml}
