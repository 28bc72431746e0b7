# A web app with a worker, PostgreSQL, migrations, a configuration directory and a domain.
# docs/guides/deploying-an-app.md walks through it. In this directory, with NODE the address of any node:
#
#   swarmctl deploy notes --build
#   curl -H 'Host: notes.example.test' http://NODE/notes
services:
  db:
    image: ${POSTGRES_IMAGE:-postgres:17}
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "postgres"]

  migrate:
    build:
      context: .
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.13-slim}
    image: notes
    command: python3 -m notes.migrate
    environment: &database
      PGHOST: db
      PGUSER: postgres
      PGPASSWORD: ${DB_PASSWORD}
    depends_on:
      db: {condition: service_healthy}

  web:
    image: notes
    command: python3 -m notes.web
    environment:
      <<: *database
      BANNER: ${BANNER}
    volumes:
      - ./config:/etc/notes:ro
    healthcheck:
      test: ["CMD", "python3", "-m", "notes.health"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy:
      x-routes:
        - host: ${DOMAIN}
          port: 8000

  worker:
    image: notes
    command: python3 -m notes.worker
    restart: always
    environment: *database
    depends_on:
      migrate: {condition: service_completed_successfully}

volumes:
  data:
