x-idle: &idle
  image: busybox:test
  command: sleep 600
  init: true
services:
  fix:
    image: busybox:test
    command: chown -R 999:999 /fixed /empty
    volumes: ["./fixed:/fixed", "./empty:/empty"]
  app:
    <<: *idle
    user: "999:999"
    environment: [RELEASE]
    depends_on:
      fix: {condition: service_completed_successfully}
    volumes: ["./fixed:/fixed", "./empty:/empty", "./group:/group", "./data/app:/inner"]
  backup:
    <<: *idle
    volumes: ["./data:/backup:ro"]
