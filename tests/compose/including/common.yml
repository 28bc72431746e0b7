services:
  base:
    image: "busybox:test"
    init: true
    restart: always
    command: [sleep, "900"]
    environment: {APP: "${APP:-none}"}
    devices: ["/dev/null:/dev/stick"]
