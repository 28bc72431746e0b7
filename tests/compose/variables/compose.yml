services:
  app:
    image: busybox:test
    init: true
    restart: always
    command: [sleep, "900"]
    env_file: .env
    environment:
      V_EMPTY: ""
      V_INHERITED:
      V_COPY: ${V_PASSWORD}
      V_DEFAULT: ${V_UNSET:-default}
      V_PROJECT: ${COMPOSE_PROJECT_NAME}
