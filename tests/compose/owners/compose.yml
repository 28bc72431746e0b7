services:
  app:
    image: busybox:test
    command: sleep 600
    init: true
    volumes:
      - ./empty:/empty
      - ./filled:/filled
      - ./late:/late
      - ./open:/open
      - ./open.log:/open.log
      - ./own:/own
      - ./shared:/shared
      - ${OUTSIDE}:/outside
  reader:
    image: busybox:test
    command: sleep 600
    init: true
    user: nobody
    volumes: ["./own:/own"]
