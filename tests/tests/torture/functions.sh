# The functions that a script's lines may use. shell.rs sets the variables.

lab() { "$LAB_PROGRAM" lab --name "$LAB_NAME" "$@"; }
on() { lab exec "$1" sh -c "$2"; }
# The client, talking to this host instead of a manager that is up.
at() { swarmctl -H "unix://$SOCKETS/$1/swarmctl/docker.sock" "${@:2}"; }
engine() { timeout 30 docker -H "unix://$SOCKETS/$1/docker.sock" "${@:2}"; }

interrupted() { # seconds, line: kills the client, so that it cannot clean up
  timeout --signal KILL "$1" bash -c "$(printf '%q ' "${@:2}")"
}

retry() { # command...: for a minute
  local deadline=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 2
  done
}

# A digest, if there is one, is in the file.
deploy() { swarmctl deploy "$1" -c "$1/compose.yml" --resolve-image never --timeout 150s "${@:2}"; }

has_logged() { swarmctl logs "$1" | grep -F "$2"; } # service, text

deploy_on_anonymous_volume() { # stack, path, flags
  echo "services: {app: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: [$2], command: [sleep, '1000']}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:3}"
}

deploy_on_volume() { # stack, service, volume
  echo "{volumes: {$3: {}}, services: {$2: {image: 'swarm-demo/python:1', init: true, volumes: ['$3:/data'],
    command: [sh, -c, 'date >>/data/starts; exec sleep 1000']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_helper() { # stack, the app's version, flags...
  echo "{volumes: {data: {}}, services: {
    app: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['data:/data'], command: [sleep, '100$2']},
    restore: {image: 'swarm-demo/python:1', profiles: [restore], volumes: ['data:/data'], command: [sh, -c, 'date >>/data/runs'],
      depends_on: {app: {condition: service_started, restart: true}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:3}"
}

deploy_with_script() { # stack, the app's version. Nothing awaits the script
  echo "{volumes: {data: {}}, services: {
    app: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['data:/data'], command: [sleep, '100$2']},
    script: {image: 'swarm-demo/python:1', volumes: ['data:/data'], command: [sh, -c, 'date >>/data/runs; sleep 35']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_shared_file() { # stack, the content of the file that an app and its helper mount, flags...
  mkdir -p "../$1.d" && echo "$2" >"../$1.d/file"
  echo "{services: {
    app: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['./$1.d:/d'], command: [sleep, '1000']},
    tool: {image: 'swarm-demo/python:1', profiles: [tools], scale: ${TOOLS:-1}, volumes: ['./$1.d${INNER:-}:/d${INNER:-}'], command: ['true']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:3}"
}

deploy_with_schema() { # stack, version. The migration writes that into the volume
  local image=swarm-demo/python:1 host
  for host in $HOSTS_UP; do on "$host" "docker tag $image $image.$2"; done
  echo "{volumes: {data: {}}, services: {
    migrate: {image: '$image.$2', volumes: ['data:/data'], command: [sh, -c, 'echo $2 >/data/schema']},
    app: {image: '$image.$2', init: true, restart: always, volumes: ['data:/data'], command: [sleep, '1000'],
      depends_on: {migrate: {condition: service_completed_successfully}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_container_name() { # stack, the service's name, flags...
  echo "{services: {$2: {image: 'swarm-demo/python:1', container_name: $1, init: true, restart: always, command: [sleep, '1000']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:3}"
}

deploy_with_image_volume() { # stack, further keys of the file
  echo "{$2 services: {app: {image: 'swarm-demo/python:1', init: true, volumes: [/data], command: [sh, -c, 'date >>/data/file; exec sleep 100${EDIT:-0}']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_changing_script() { # stack, the version of both, the script's last command
  echo "{volumes: {data: {}}, services: {
    app: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['data:/data'], command: [sleep, '100$2']},
    script: {image: 'swarm-demo/python:1', volumes: ['data:/data'], command: [sh, -c, 'echo $2 >>/data/runs; $3']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 60s
}

deploy_configured_redis() { # stack: it has ../STACK.conf, in a writable mount
  echo "{volumes: {data: {}}, services: {db: {image: 'swarm-demo/redis:1', command: redis-server /etc/r.conf,
    volumes: ['data:/data', './$1.conf:/etc/r.conf'], deploy: {placement: {constraints: [node.hostname==m1]}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_redis() { # stack, the server's options, flags...
  echo "{volumes: {data: {}}, services: {db: {image: 'swarm-demo/redis:1', volumes: ['data:/data'], command: 'redis-server $2'}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:3}"
}

deploy_with_tmpfs() { # stack, paths
  echo "services: {app: {image: 'swarm-demo/python:1', init: true, command: [sleep, '1000'], tmpfs: [$2]}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_two_databases() { # stack: one has its directory inside of the other's
  echo "{services: {cache: {image: 'swarm-demo/redis:1', restart: always, entrypoint: redis-server, volumes: ['./$1.d:/data']},
    db: {image: 'swarm-demo/python:1', init: true, restart: always, command: [sleep, '1000'],
      healthcheck: {test: 'true || pg_isready', interval: 2s}, volumes: ['./$1.d/db:/var/lib/postgresql/data']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_file() { # stack, the content of a project file to which a task appends as it stops
  printf %s "$2" >"../$1.conf"
  echo "{services: {app: {image: 'swarm-demo/python:1', init: true, volumes: ['./$1.conf:/file'],
    command: [sh, -c, 'trap \"echo -saved >>/file; exit\" TERM; sleep 1000 & wait'],
    deploy: {update_config: {order: start-first}, placement: {constraints: [node.hostname==m1]}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_directory() { # stack, flags...
  echo "{services: {app: {image: 'swarm-demo/python:1', init: true, volumes: ['${FROM:-.}/$1.d:/data:${MODE:-rw}'], command: [sleep, '1000'],
    ${RUN_AS:+user: \"$RUN_AS\",}
    deploy: {placement: {constraints: [node.hostname==m1]}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s "${@:2}"
}

deploy_mounts() { # stack, the project's directory, and for each service: NAME=MOUNT
  local service
  for service in "${@:3}"; do
    echo "${service%%=*}: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['${service#*=}'], scale: ${SCALE:-1}, command: [sleep, '1000']}"
  done | sed '1s/^/services:\n  /; 2,$s/^/  /' >"$2/compose.yml"
  [ -z "${VOLUME:-}" ] || echo "volumes: {$VOLUME: {}}" >>"$2/compose.yml"
  swarmctl deploy "$1" -c "$2/compose.yml" --resolve-image never --timeout 150s --prune ${PRUNE:+--prune-files}
}

deploy_with_set_up() { # stack, the app's version
  echo "{volumes: {filled: {}, empty: {}}, services: {
    init: {image: 'swarm-demo/python:1', volumes: ['filled:/a', 'empty:/b'], command: [sh, -c, 'mkdir /a/uploads; chown 999 /b']},
    app: {image: 'swarm-demo/python:1', init: true, container_name: $1-app, command: [sleep, '1000$2'],
      volumes: ['filled:/etc', 'empty:/tmp', '/var/run/docker.sock:/socket:ro'],
      depends_on: {init: {condition: service_completed_successfully}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_slow_set_up() { # stack
  echo "{volumes: {data: {}}, services: {db: {image: 'swarm-demo/python:1', init: true, restart: always, volumes: ['data:/data'],
    command: [sh, -c, 'mkdir /data/begun && sleep 15 && touch /data/done; touch /ready; exec sleep 1000'],
    healthcheck: {test: [CMD, sh, -c, 'test -e /ready'], interval: 1s, retries: 2}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_temporary_server() { # stack
  echo "{services: {
    db: {image: 'swarm-demo/python:1', init: true, restart: always, healthcheck: {test: [CMD, test, -e, /socket], interval: 15s},
      command: [sh, -c, 'touch /socket; sleep 5; exec python3 -m http.server 7000']},
    app: {image: 'swarm-demo/python:1', init: true, restart: always, depends_on: {db: {condition: service_healthy}},
      command: [sh, -c, 'python3 -c \"import socket; socket.create_connection((''db'', 7000), 1)\" && touch /installed; exec sleep 1000']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_client() { # stack, the app's version. The client looks the app's host name up once
  echo "{services: {
    app: {image: 'swarm-demo/python:1', init: true, restart: always, hostname: backend, environment: [V=$2],
      command: [python3, -m, http.server, '7000']},
    client: {image: 'swarm-demo/python:1', init: true, restart: always, depends_on: [app],
      command: [sh, -c, 'python3 -c \"import socket; print(socket.gethostbyname(''backend''))\" >/address && exec sleep 1000']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}
reaches_app() { swarmctl exec "$1_client" python3 -c 'import socket; socket.create_connection((open("/address").read().strip(), 7000), 5)'; }

deploy_by_absolute_path() { FROM=$(realpath ..) deploy_with_directory "$@"; }

create_saved() { # service, volume or options of a mount, flags...
  swarmctl service create --no-resolve-image --name "$1" --mount "src=$2,dst=/data" --constraint node.hostname==m1 \
    --label swarmctl.backup.repository=offsite --label swarmctl.backup.mode=live --label 'swarmctl.backup.schedule=@every 87600h' \
    "${@:3}" --init swarm-demo/python:1 sh -c 'date >>/data/starts; exec sleep 1000'
}

create_saved_redis() { # service and volume, the server's options...
  swarmctl service create --no-resolve-image --name "$1" --mount "src=$1,dst=/data" --constraint node.hostname==m1 \
    --label swarmctl.backup.repository=offsite --label swarmctl.backup.mode=live --label 'swarmctl.backup.schedule=@every 87600h' \
    swarm-demo/redis:1 redis-server "${@:2}"
}

deploy_saved() { # stack, and for each service: NAME=MOUNTS. They start on the node with the label `home`
  local service
  for service in "${@:2}"; do
    echo "${service%%=*}: {image: 'swarm-demo/python:1', init: true, volumes: [${service#*=}], command: [sleep, '1000'],
      deploy: {placement: {constraints: [node.labels.$1==home]}, x-backup: {repository: offsite, mode: live, schedule: '@every 87600h'}}}"
  done | sed '1s/^/volumes: {a: {}, b: {}}\nservices:\n  /; 2,$s/^/  /' >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_with_proxy() { # stack: the proxy has no data, and must run with the app
  echo "{volumes: {data: {}}, services: {
    proxy: {image: 'swarm-demo/python:1', init: true, restart: always, command: [sleep, '1000'], volumes: ['/var/run/docker.sock:/socket:ro']},
    app: {image: 'swarm-demo/python:1', init: true, restart: always, command: [sleep, '1000'], volumes: ['data:/data'], labels: [proxied=true],
      deploy: {x-backup: {repository: offsite, mode: live, schedule: '@every 87600h'}}}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s
}

deploy_without_volume() { # stack: its file drops the service of deploy_on_volume
  echo "{services: {idle: {image: 'swarm-demo/python:1', init: true, command: [sleep, '1000']}}}" >"../$1.yml"
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s --prune
}

# The site answers with the status that the last migration has left in the memory of `store`.
deploy_with_migration() { # stack, the site's version, status, [the site's name]
  cat >"../$1.yml" <<END
x-python: &python
  image: swarm-demo/python:1
  init: true
  entrypoint:
    - python3
    - -c
    - |
      import http.server, sys, time, urllib.request
      role, value = sys.argv[1:]
      def ask(path=""):
          return int(urllib.request.urlopen("http://store:8000/" + path, timeout=5).read())
      class Handler(http.server.BaseHTTPRequestHandler):
          def do_GET(self):
              global value
              if role == "store":
                  value = self.path[1:] or value
              self.send_response(500 if "broken" in (value, value.removesuffix(self.path.partition("?")[0])) else ask() if role == "site" else 200)
              self.send_header("Content-Length", len(value) + (value + self.path == "cut/export"))
              self.send_header("Location", self.path)
              self.end_headers()
              self.wfile.write(value.encode())
      if role == "migrate":
          ask(value)
          time.sleep(8)  # The old tasks answer meanwhile.
      else:
          http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
services:
  store: {<<: *python, command: [store, "200"], deploy: {placement: {constraints: ["node.hostname!=${WORKER_ON:-none}"]}}}
  worker:
    <<: *python
    command: [store, "${WORKER_VERSION:-0}"]
    depends_on: {${SET_UP:+set-up: {condition: service_completed_successfully\}}}
    deploy: {placement: &worker {constraints: [${WORKER_ON:+node.hostname==$WORKER_ON}]}}
  ${SET_UP:+set-up: {<<: *python, entrypoint: [echo, v${WORKER_VERSION:-0}], deploy: {placement: *worker\}\}}
  migrate:
    <<: *python
    command: [migrate, "${STATUS:-$3}"]
    depends_on: [store]
    deploy: {restart_policy: {condition: on-failure}}
  ${4:-site}:
    <<: *python
    command: [site, "$2"]
    depends_on:
      migrate: {condition: service_completed_successfully}
      ${NEEDS:+$NEEDS: {condition: service_started\}}
    deploy: {x-routes: [{host: site.$1.test, port: 8000${AUTH:+, forward_auth: http://$AUTH/ }${ALLOW:+, allow: [$ALLOW]}}${EXPORTS:+, {host: site.$1.test, path: /export, port: 8000\}}]}
END
  swarmctl deploy "$1" -c "../$1.yml" --resolve-image never --timeout 150s --prune
}

visited() { # stack, command...: requests its site while the command runs, for at most 200 s
  local deadline=$((SECONDS + 200)) visitor code=0 rounds=0
  while ((SECONDS < deadline)); do
    serves "$1" any || sleep 0.2
    if [ -n "${EXPORTS:-}${RARELY:-}" ] && ((++rounds % (${EXPORTS:+15}${RARELY:+25}) == 0)); then
      curl -s --noproxy '*' --max-time 10 -H "Host: site.$1.test" "http://${ADDRESSES_UP%% *}${RARELY:-/export}${QUERY:+?q=$rounds}"
    fi
  done &>/dev/null &
  visitor=$!
  "${@:2}" || code=$?
  kill "$visitor"
  return $code
}

deploy_all() {
  local stack
  add_repository
  for stack in *; do deploy "$stack"; done
}

clone_on_hosts() { # as Git does it: the data directories have a placeholder
  local host file name
  for host in $HOSTS_UP; do
    for file in */compose.yml; do
      for name in $(grep -oP '"\./\K\w+(?=:)' "$file"); do
        on "$host" "install -D /dev/null $PWD/${file%/*}/$name/uploads/.gitkeep"
      done
    done
  done
}

empty_data() { # host: its volumes and directories stay, without their files
  on "$1" "find /var/lib/docker/volumes/*/_data $PWD/*/*/ -mindepth 1 -delete 2>/dev/null; true"
}

rename_data() { # host, service, old directory, new directory: leaves the service stopped
  swarmctl scale "$2=0" && on "$1" "mv -T $3 $4"
}

create_writer() { # service, host, volume
  swarmctl service create --no-resolve-image --name "$1" --constraint "node.hostname==$2" --mount "src=$3,dst=/data" \
    --init swarm-demo/python:1 sh -c 'date >>/data/starts; exec sleep 1000'
}

create_counter() { # service, host, file, flags... It adds a row at each start, and never closes its database
  echo unused | swarmctl secret create "$1" - &&
  swarmctl service create --no-resolve-image --name "$1" --constraint "node.hostname==$2" --secret "$1" --user 1000 \
    --mount "type=bind,src=$3,dst=/tmp/app.db" "${@:4}" --init swarm-demo/python:1 python3 -c "import sqlite3, time
db = sqlite3.connect('/tmp/app.db')
db.executescript('pragma journal_mode=wal; create table if not exists starts (n); insert into starts values (1)')
time.sleep(1000)"
}
has_starts() { # service, at least so many
  swarmctl exec "$1" python3 -c "import sqlite3
assert len(sqlite3.connect('/tmp/app.db').execute('select * from starts').fetchall()) >= $2"
}

log_that_starts_over() {
  echo "import ctypes, os, sqlite3, time
db = sqlite3.connect('/data/app.db', isolation_level=None)
db.executescript('pragma journal_mode=wal; pragma journal_size_limit=1000000; create table rows (b); insert into rows values (1)')
db.execute('with recursive n(i) as (select 1 union all select i + 1 from n where i < 10000) insert into rows select randomblob(4000) from n')
libc = ctypes.CDLL(None)
reads = libc.inotify_init()
libc.inotify_add_watch(reads, b'/data/app.db-wal', 1)
open('/tmp/ready', 'w')
for _ in range(6): os.read(reads, 4096)
db.execute('insert into rows values (2)')
time.sleep(1000)"
}

add_repository() { swarmctl repository add offsite "$REPOSITORY" --password-file ../password; }
newest_snapshot() { # `cluster`, or a replica
  restic --no-cache --no-lock -r "$REPOSITORY" -p ../password snapshots --json --tag "of=$1,complete" | jq -r 'last.id'
}
forget_cluster_snapshots_after() { # id
  local restic=(restic --no-cache -r "$REPOSITORY" -p ../password)
  "${restic[@]}" unlock --remove-all &&
    "${restic[@]}" snapshots --no-lock --json --tag of=cluster | jq -r '.[].id' | sed "0,/$1/d" | xargs -r "${restic[@]}" forget
}
forget_snapshots() { # replica
  local restic=(restic --no-cache -r "$REPOSITORY" -p ../password)
  "${restic[@]}" snapshots --no-lock --json --tag "of=$1" | jq -r '.[].id' | xargs -r "${restic[@]}" forget
}
# Steps call it after they have changed a node's identity, which an older disk would not know.
back_up_disk() { at m1 backup --force --disk ../m1.tar.gz; }
status_names() { [[ $(swarmctl status) == *"$1"* ]]; }
# A scheduled backup may have caught a service while a step had stopped or removed it.
save_cluster() { retry swarmctl repository backup offsite; }
add_webhook() { swarmctl notify add judge --type webhook "$WEBHOOK"; }

join() { # host: in the role that its name says
  local role=worker
  [[ $1 != m* ]] || role=manager
  # shellcheck disable=SC2046
  at "$1" join $(swarmctl token $role | sed -n 's/.*swarmctl join //p')
}

down_nodes() { swarmctl node ls --format json | jq -r '.[] | select(.Status.State != "ready").ID'; }
unlock() { at "$1" unlock <<<"$2"; }
all_ready() { [ "$(swarmctl node ls --format '{{.Status}}' | grep -c Ready)" = "$(wc -w <<<"$HOSTS_UP")" ]; }

load_images() { # host...
  local image
  for image in "$SHARED"/*.tar; do lab load "$image" "${@/#/--into=}" >/dev/null; done
}

push() { # registry, image: uploads its archive as it is, without compression, and prints its digest
  local url=http://$1/v2/${2%:*} archive=$SHARED/$(tr '/:' '--' <<<"$2").tar parts=() manifest
  local request=(curl -fsS --noproxy '*' --max-time 120) member file digest location
  retry "${request[@]}" "http://$1/v2/" &>/dev/null || return
  file=$HOME/blob
  for member in $(tar -xOf "$archive" manifest.json | jq -r '.[0] | .Config, .Layers[0]'); do
    tar -xOf "$archive" "$member" >"$file"
    digest=sha256:$(sha256sum "$file" | cut -d' ' -f1)
    location=$("${request[@]}" -X POST -w '%header{location}' "$url/blobs/uploads/") || return
    "${request[@]}" -T "$file" "$location&digest=$digest" || return
    parts+=("\"size\": $(stat -c %s "$file"), \"digest\": \"$digest\"")
  done
  local docker=application/vnd.docker
  manifest="{\"schemaVersion\": 2, \"mediaType\": \"$docker.distribution.manifest.v2+json\",
    \"config\": {\"mediaType\": \"$docker.container.image.v1+json\", ${parts[0]}},
    \"layers\": [{\"mediaType\": \"$docker.image.rootfs.diff.tar\", ${parts[1]}}]}"
  "${request[@]}" -X PUT -H "Content-Type: $docker.distribution.manifest.v2+json" --data-binary "$manifest" \
    -w '%header{docker-content-digest}' "$url/manifests/${2#*:}"
}

volume_of() { # service: its named volume, or the path of its directory
  if grep -q "\./${1#*_}:" "${1%_*}/compose.yml"; then echo "$PWD/${1/_//}"; else echo "$1"; fi
}

path_of() { # host, service: where the host has that
  local volume=$(volume_of "$2")
  if [[ $volume == /* ]]; then echo "$volume"; else engine "$1" volume inspect --format '{{.Mountpoint}}' "$volume"; fi
}

target_of() { # service: where its container has that
  swarmctl service inspect --format json "$1" | grep -oP '"Target": ?"\K/(data|var/lib|etc/redis)[^"]*' | head -1
}

is_restoring() { swarmctl volume operations --format json | jq -e 'any(.Phase | IN("restoring", "done", "failed"))'; }
has_begun() { swarmctl volume operations --format json | jq -e "any(.ID == $1 and .Phase != \"queued\")"; }

# These ask the engines, so that the cluster's own account is not the evidence.

containers() { # service: the host and id of each one that runs
  local host
  for host in $HOSTS_UP; do
    engine "$host" ps --filter "label=com.docker.swarm.service.name=$1" --format "$host {{.ID}}" || return
  done
}
host_of() { containers "$1" | sed -n '1s/ .*//p'; }
ids_of() { containers "$1" | cut -d' ' -f2 | sort | paste -sd,; }
runs() { all=$(containers "$1") && [ "$(grep -c . <<<"$all")" = "$2" ]; }
runs_on() { all=$(containers "$1") && [ "$(cut -d' ' -f1 <<<"$all")" = "$2" ]; }
replaced() { all=$(containers "$1") && [ -n "$all" ] && ! grep -E "${2//,/|}" <<<"$all"; } # service, former ids
is_empty() { all=$(engine "$1" ps --filter label=com.docker.swarm.task.id --format '{{.Names}}') && ! grep . <<<"$all"; }

other_than() { # host, 1 or 2: which of the others
  tr ' ' '\n' <<<"$HOSTS_UP" | grep -vx "$1" | sed -n "$2p"
}

browse() { # stack, seconds: of 200 requests, 30 get a 404 and one a 500
  local deadline=$((SECONDS + $2)) site=http://${ADDRESSES_UP%% *} paths
  while ((SECONDS < deadline)); do
    paths=("$site/?[1-17]" "$site/status/404" "$site/status/404" "$site/status/404")
    ((RANDOM % 10)) || paths+=("$site/status/500")
    curl -s --noproxy '*' --max-time 10 --rate 8/s -H "Host: site.$1.test" "${paths[@]}" >/dev/null
  done
}

serves() { # stack, version: through every host
  local address answer
  for address in $ADDRESSES_UP; do
    answer=$(curl -fsS --noproxy '*' --max-time 10 -H "Host: site.$1.test" "http://$address/") || return 1
    [ "$answer" = "$2" ] || { echo "$address serves version $answer"; return 1; }
  done
}

firewall() { # host, rule: drops the packets that arrive and match
  on "$1" "nft 'add table inet torture; add chain inet torture input { type filter hook input priority 0; }
    add rule inet torture input $2 drop'"
}
open_firewall() { on "$1" 'nft delete table inet torture'; }

flap() { # host, seconds: its link is down for 25 s in every 32
  local deadline=$((SECONDS + $2))
  while ((SECONDS < deadline)); do
    lab partition "$1" || return
    sleep $(($2 < 25 ? $2 : 25))
    lab heal
    sleep 7
  done
}

fill_disk() { # host
  on "$1" 'fallocate -l "$(df --output=avail -B1 /var | tail -n 1)" /var/filler; cat /dev/zero >>/var/filler' 2>&1 | grep 'No space left'
}

put_disk_back() { # manager that is off, archive of `backup --disk`
  rm -rf "${DISKS:?}/$1/var/lib/swarmctl/manager" && tar -C "$DISKS/$1/var/lib" -xzf "$2" && sync -f "$DISKS/$1/var"
}

rehearse() { # host, service, snapshot, mount point, image, command...: serves a backup on the host's own ports
  local volume
  swarmctl volume restore "$2" --snapshot "$3" --into "rehearsal-$3" --node "$1" || return
  # If the snapshot has two volumes, the data is in that of the image.
  volume=$(engine "$1" volume ls --quiet | grep "^rehearsal-$3_.*\.anonymous\.") || volume=rehearsal-$3
  # A power loss may have undone the removal of the last one.
  engine "$1" rm --force rehearsal &>/dev/null
  engine "$1" run --detach --name rehearsal --network host --env POSTGRES_HOST_AUTH_METHOD=trust \
    --volume "$volume:$4" --volume "$SHARED/app.py:/app.py:ro" "${@:5}" >/dev/null
}

end_rehearsal() { # host, snapshot
  local volume
  engine "$1" rm --force --volumes rehearsal
  for volume in $(engine "$1" volume ls --quiet --filter "name=rehearsal-$2"); do
    engine "$1" volume rm "$volume"
  done
}

specs() { # all that users have asked the cluster for
  curl -fsS --max-time 20 --unix-socket "${SWARMCTL_HOST#unix://}" http://cluster/{services,nodes,secrets,configs} |
    jq -cS '.[] | .Spec' | sort
  ((PIPESTATUS[0] == 0))
}
