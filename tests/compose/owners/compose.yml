services:
  app:
    image: busybox:test
    command: sleep 600
    init: true
    volumes:
      - ./empty:/empty
      - ./filled:/filled
      - ./open:/open
      - ./open.log:/open.log
