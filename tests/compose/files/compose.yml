x-sleeper: &sleeper {image: "busybox:test", init: true, restart: always, command: [sleep, "900"]}
services:
  app:
    <<: *sleeper
    volumes: ["media:/media", "./conf:/conf", "./data:/data"]
  proxy:
    <<: *sleeper
    depends_on: [app]
    volumes: ["media:/media", "./proxy.conf:/proxy.conf", "./site.txt:/site.txt:ro"]
volumes:
  media:
