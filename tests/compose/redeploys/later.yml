services:
  site:
    depends_on: {init: {condition: service_completed_successfully}}
    volumes: ["site:/srv/site"]
  init: {image: "busybox:test", command: touch /out/generated, volumes: ["site:/out"]}
volumes: {site: }
