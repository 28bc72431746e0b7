#!/usr/bin/env bash
# Restores the repository, the backups and the hosts' disks of release a9e1dc0d with this build.
#
#   [BINS=DIR] scripts/test-released.sh
#
# Needs root, and 10.210.36.0/24 must be free. tests/released/README.md describes the cluster.
set -euo pipefail
umask 022

die() {
  echo "test-released: $*" >&2
  exit 1
}

[ "$(id -u)" -eq 0 ] || die "must run as root"
bins=$(realpath -m "${BINS:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/debug}")
cd "$(dirname "$0")/.."
hash restic jq curl
[ -n "${BINS:-}" ] || cargo build --workspace --bins

kit=tests/released/a9e1dc0d password=tests/released/passphrase.txt
name=released-$$
disks=/var/lib/swarmctl-lab/$name
mkdir -p target
work=$(realpath "$(mktemp -d target/test-released.XXXXXX)")
lab() { "$bins/swarmctl" lab --name "$name" "$@"; }
ctl() { "$bins/swarmctl" -H "unix:///run/swarmctl-lab/$name/m1/swarmctl/docker.sock" "$@"; }
trap 'lab down >/dev/null || true; rm -rf "$work"' EXIT
[[ ! $work =~ ^/(etc|run|tmp|var)/ ]] || die "lab hosts cannot see a repository in $work"

# Asks again until the answer is right, because tasks may still be starting.
expect() { # answer, command...
  local end=$((SECONDS + 240)) answer
  until answer=$("${@:2}" 2>"$work/errors") && [ "$answer" = "$1" ]; do
    if [ $SECONDS -ge $end ]; then
      ctl status || true
      die "${*:2}: expected \"$1\", got \"$answer\" $(cat "$work/errors")"
    fi
    sleep 1
  done
}
shell() { ctl exec "$1.1" sh -ec "$2" </dev/null; }
rows() { shell data_db 'stat -c "%u:%g %a" /rows/all; cat /rows/all'; }
notes() { shell data_dumped 'cat /notes/all'; }
site() { shell data_site 'cat /site/index.txt; /site/sub/run.sh'; }
node_of() { ctl service ps "$1" --filter desired-state=running --format '{{.Node}}'; }
saved_rows=$'999:999 640\nafter the move'
all_rows=$saved_rows$'\nafter the backup'

# Every cluster writes to its repository, so each gets a new copy.
give_repository() { # hosts...
  rm -rf "$work/repository"
  mkdir "$work/repository"
  tar -C "$work/repository" -xzf $kit/repository.tar.gz
  for host; do ln -s "$work/repository" "$disks/$host/var/kit-repository"; done
}

# Fails unless a new backup has these parts as the release saved them, with the values of secrets.
has_saved() { # parts, separated by commas
  # That label is a note of the managers about what they last did.
  local parts="del(.Services[].Spec.Labels[\"swarmctl.status\"]) | {$1} | map_values(sort)"
  ctl backup --force "$work/now.json"
  diff <(jq -S "$parts" $kit/backup.json) <(jq -S "$parts" "$work/now.json") || die "the cluster (>) differs from the release's (<)"
}

echo "== Recovery from the repository, on hosts without images"
lab up --workers 1
give_repository m1 w1
status=0
ctl recover /var/kit-repository --password-file $password 2>&1 | tee "$work/recover" || status=$?
[ $status -eq 1 ] || die "recover exited with $status, although some volumes have no backup"
expect $'/var/lib/traffic-store\nshop_data\ntraffic_data\ntraffic_parked' \
  sh -c 'sed -n "s/ has no backup\..*//p" "$0" | LC_ALL=C sort -u' "$work/recover"
grep -E '^data_rows .*44607750' "$work/recover" || die "the plan does not name the snapshot of data_rows"
expect "$saved_rows" rows
expect 'a dumped note' notes
expect $'edition 2\nhello' site
has_saved Networks,Secrets,Configs,Stacks,NotificationChannels,Repositories,Grants
lab down

for backup in backup.json "backup.sealed --passphrase-file $password"; do
  echo "== Restore of ${backup%% *}"
  lab up --workers 0
  # The images are missing, so there are no tasks to wait for.
  # shellcheck disable=SC2086
  ctl restore --detach $kit/$backup
  has_saved Networks,Secrets,Configs,Services,Stacks,NotificationChannels,Repositories,Grants
  lab down
done

echo "== Start from the disks"
# The managers' log has these addresses.
lab up --no-cluster --subnet 10.210.36.0/24 --managers 3 --workers 1
give_repository m1 m2 m3 w1
# The disks have no images, but the cluster's snapshot has the very ones that it ran.
for image in 0 1 2 3; do
  restic -r "$work/repository" --password-file $password --no-cache dump 99ac1dc6 /$image.tar | lab load -
done
lab kill m1 m2 m3 w1
tar -C "$disks" -xzf $kit/disks/settings.tar.gz
for host in m1 m2 m3 w1; do tar -C "$disks/$host/var/lib" --numeric-owner -xzf $kit/disks/$host.tar.gz; done
lab up --managers 3 --workers 1

expect "$all_rows" rows
expect m2 node_of data_db
expect 'a dumped note' notes
expect $'edition 2\nhello' site
expect 'edition 2' curl -fsS --noproxy '*' -m 10 -H 'Host: files.example.test' http://10.210.36.11/index.txt
expect w1 node_of shop_db
ctl scale traffic_parked=1
expect m3 node_of traffic_parked
ctl config ls --format '{{.ID}} {{.Name}}' >"$work/configs"
! grep -vFxf "$work/configs" $kit/expected-writes.txt || die "these acknowledged configs are lost"

whoami() { "$bins/swarmctl" -H tcp://10.210.36.11:2376 --tlscacert "$disks/m1/etc/swarmctl/api.pem" --token-file "$kit/$1.token" whoami; }
[[ $(whoami deployer) = *'deployer of data'* ]] || die "the token deployer has lost its role"
! whoami revoked 2>"$work/refusal" && grep 'was revoked' "$work/refusal" || die "the token revoked is not refused as revoked"

echo "== New backups and old snapshots, after the upgrade is finalized"
ctl cluster finalize
shell data_dumped 'echo a later note >>/notes/all'
ctl volume backup data_db --verify
ctl volume backup data_dumped --verify
ctl volume restore data_db --snapshot 44607750
ctl volume restore data_dumped --snapshot f2c20207
expect "$saved_rows" rows
expect 'a dumped note' notes
# The newest snapshot is the one that this build made.
ctl volume restore data_db
expect "$all_rows" rows

# These come last, so that they cover the whole run. The tasks are those from before the power loss.
expect bvamjj080kfg ctl service ps data_migrate --format '{{.ID}}'
ctl service ps data_db --format '{{.Node}} {{.ID}}' >"$work/tasks"
! grep ^w1 "$work/tasks" | grep -v ak8vo8v6y02m || die "data_db has started on the old copy of its volume"
echo "The repository, the backups and the disks of a9e1dc0d have restored whole."
