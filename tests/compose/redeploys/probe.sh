rebuild() { # the value of BUILD
  on_host sh -c "docker commit -c 'ENV BUILD=$1' \$(docker create busybox:test true) example/redeploys:local" >&2
  on_host docker save example/redeploys:local >"$project.tar"
  lab load "$project.tar" >&2
}
rebuild 1
COMPOSE_PROFILES=tools up
export APP_PASSWORD=b VERSION=2
up || echo 'a password that the database lacks fails'
export DB_PASSWORD=b
up --remove-orphans
inside front 'echo version $VERSION'
inside admin 'echo a service of another profile runs on'
rebuild 2
up
inside local 'echo build $BUILD'
up
echo 'include: [{path: [first.yml, later.yml]}]' >"$project/both.yml"
mv "$project/compose.yml" "$project/first.yml"
mv "$project/both.yml" "$project/compose.yml"
up
inside site 'ls /srv/site'
