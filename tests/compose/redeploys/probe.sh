COMPOSE_PROFILES=tools up
export APP_PASSWORD=b VERSION=2
up || echo 'a password that the database lacks fails'
export DB_PASSWORD=b
up --remove-orphans
inside front 'echo version $VERSION'
inside admin 'echo a service of another profile runs on'
