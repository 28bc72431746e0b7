# specs/notes, in one stack with specs/postgres-ha.yml, so that its deploys depend on the database.
x-notes: &notes
  image: notes
  entrypoint: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/app_password) exec python3 -m "notes.$$0"']
  environment: {PGHOST: db, PGUSER: app, BANNER: Welcome}
  secrets: [app_password]

services:
  migrate:
    <<: *notes
    build: {context: notes, args: {PYTHON_IMAGE: "python:3-slim"}}
    command: migrate
    depends_on:
      db: {condition: service_healthy}
      pg: {condition: service_healthy}

  web:
    <<: *notes
    command: web
    volumes: ["./notes/config:/etc/notes:ro"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy:
      replicas: 2
      x-routes: [{path: /, port: 8000}]
