services:
  base:
    image: "busybox:test"
    init: true
    restart: always
    user: nobody
    entrypoint: [sleep]
    command: ["900"]
    environment: {UNSET_HERE: base, KEPT: base}
  cleared:
    extends: base
    user: ""
    entrypoint: []
    command: [sleep, "901"]
    environment: [UNSET_HERE]
  bare:
    extends: base
    entrypoint: [sleep, "902"]
    command: []
