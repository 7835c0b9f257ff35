#!/bin/bash
# Takes the project through its life cycle on one host of a lab, and prints what the probes observe as
# lines of `STEP SERVICE: KEY = VALUE`. Exits with 1 if something that it waited for did not happen.
#
#   scenario.sh docker|cluster DIRECTORY
#
# DIRECTORY contains the image as probe.tar. On the side `cluster`, CLUSTER_BIN names the binary, and
# the host must be the only node of a cluster.
set -euo pipefail
sources=$(dirname "$(readlink -f "$0")")
side=$1 image=$2/probe.tar work=$2/$1
status=0 timeout=180 pending=() optional=()
files=(compose.yaml store.yaml)
services=(plain web order_db Api.v2 names clerk client tuned agent isolated sidecar store retired)

run_docker() { docker compose --ansi never "${files[@]/#/--file=}" "$@"; }
run_cluster() { "$CLUSTER_BIN" "$@"; }

docker_prepare() {
  export DOCKER_HOST=unix:///run/docker.sock DOCKER_BUILDKIT=0 COMPOSE_BAKE=false
  # A private cgroup namespace is Docker's default with cgroup v2. The flag makes it so on every machine.
  setsid --fork dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker --default-cgroupns-mode private &>"$work/dockerd.log"
  await 'Docker has the image' docker load -q -i "$image"
}
docker_accepts() { run_docker --file="$1" config --quiet; }
docker_up() { run_docker up --detach --remove-orphans; }
docker_exec() { run_docker exec -T "$@"; }
docker_restart() { run_docker restart "$@"; }
docker_down() { run_docker down; }

cluster_prepare() { run_cluster image import "$image"; }
cluster_accepts() { run_cluster plan "${files[@]/#/--file=}" --file="$1"; }
cluster_up() { run_cluster deploy "${files[@]/#/--file=}" --yes --timeout 4m; }
cluster_exec() { run_cluster exec "shop-$1" "${@:2}"; }
cluster_restart() { run_cluster service restart "${@/#/shop-}" --timeout 4m; }
cluster_down() { run_cluster down "${files[@]/#/--file=}" --yes; }

fact() { echo "$1 = $2" >>"$OUT/facts/host"; }

# Runs a command of this side, and records whether it succeeded.
perform() {
  if "${side}_$1" "${@:2}" >&2; then fact "$*" succeeds; else fact "$*" fails; fi
}

# Waits until a command succeeds. After the first timeout the run has failed, so later waits are short.
await() {
  local deadline=$((SECONDS + timeout))
  until "${@:2}" &>/dev/null; do
    if ((SECONDS > deadline)); then
      echo "timed out waiting until: $1" >&2
      status=1 timeout=15
      return
    fi
    sleep 0.2
  done
}

# Succeeds if this step has had an event at least a number of times.
happened() { (($(tail -n "+$first_event" "$OUT/events" | grep -cxF "$1") >= ${2:-1})); }
await_ready() { for service; do await "$service is ready" happened "$service ready"; done; }
checks_failed() { (($(wc -l <"$OUT/failed-checks") >= $1)); }
no_probe_runs() { ! pgrep -f /probe/main.sh; }

# Sends a request to a probe without waiting. Opening the pipe for reading too prevents blocking.
tell() { echo "${*:2}" 1<>"$OUT/requests/$1"; }
ask() { tell "$@"; [[ " ${pending[*]} " == *" $1 "* ]] || pending+=("$1"); }

# Waits for the answers to all requests.
await_answers() {
  for service in "${pending[@]}"; do tell "$service" finished; done
  for service in "${pending[@]}"; do await "$service has answered" rm "$OUT/finished/$service"; done
  pending=()
}

# Prints the facts of a step, and the events of each service in their order.
end_step() {
  await_answers
  ip -o -4 address | awk '$2 != "lo" { sub(/\/.*/, "", $4); print "address", $4, "host" }' >"$OUT/host-owners"
  tail -n "+$first_event" "$OUT/events" | while read -r service event; do
    [ "$event" = ready ] || echo "events = $event" >>"$OUT/facts/$service"
  done
  # The replicas run concurrently, so their facts have no order.
  [ ! -e "$OUT/facts/pool" ] || sort -o "$OUT/facts/pool" "$OUT/facts/pool"
  first_event=$(($(wc -l <"$OUT/events") + 1))
  busybox awk -v step="$1" -f "$sources/normalize.awk" "$OUT/host-owners" "$OUT/owners" "$OUT"/facts/*
  rm "$OUT"/facts/*
  echo "the step $1 ended after $SECONDS s" >&2
}

published() { curl --silent --max-time 3 --noproxy '*' "http://$1/cgi-bin/reply" || true; }

# Creates the directory that the probes share with this script, and the variables of the project.
prepare() {
  export OUT=$work/out DEVICES=$work/devices RELEASE=1 FROM_SHELL=shell PLATFORM DISK
  PLATFORM=linux/$(dpkg --print-architecture) DISK=$(find /dev -maxdepth 1 -type b | sort | sed -n 1p)
  address=$(ip -o -4 address show eth0 | awk '{ sub(/\/.*/, "", $4); print $4 }') first_event=1
  upstream=$(awk '$1 == "nameserver" { print $2 }' /etc/resolv.conf)
  mkdir -p "$OUT"/{facts,finished,namespaces,requests} "$DEVICES"
  cp -a /dev/{null,zero,urandom} "$DEVICES"
  touch "$OUT"/{events,failed-checks}
  readlink /proc/self/ns/* >"$OUT/namespaces/host"
  printf '%s\n' "address $upstream upstream" "hostname $(hostname) host" >"$OUT/owners"
  chmod -R a+rwX "$OUT"
  cp -r "$sources/project" "$work/shop"
  chmod -R u=rwX,go=rX "$work/shop"
  cd "$work/shop"
  "${side}_prepare" >&2
}

# A file in `optional` has one service of the same name. If a side rejects it, the other services still run.
select_files() {
  for file in optional/*.yaml; do
    if "${side}_accepts" "$file" >/dev/null; then
      files+=("$file") optional+=("$(basename "$file" .yaml)")
    else
      fact "rejects $file" yes
    fi
  done
}

# The first deploy cannot finish until this step lets the health check of `order_db` pass.
step_starting() {
  files+=(retired.yaml)
  perform up &
  await_ready order_db web
  await 'a health check has failed' checks_failed 1
  ask web 'resolve order_db shop_cache; connect order_db; state_of Api.v2'
  ask order_db 'resolve order_db; connect order_db'
  await_answers
  touch "$OUT/healthy"
  wait $!
  await_ready "${services[@]}" "${optional[@]}"
  await 'both replicas are ready' happened 'pool ready' 2
  end_step starting
}

step_up() {
  for service in "${services[@]}"; do ask "$service" everything; done
  for service in "${optional[@]}"; do ask "$service" process; done
  ask plain 'sysctls; neighbor web; connect web; connect_by_address order_db; resolve order_db database web-front web-back'
  ask web resolve web WEB order_db shop_cache old_cache db.internal.test database outside Api.v2 api.v2 api-v2 order-db pool \
    shop-web-1 shop-pool-2 shop-Api.v2-1 shop_web_1 shop-order_db-1 web.shop_default plain.shop_default order_db.shop_back \
    shop-plain-1.shop_default db-host db-host.example.test sidecar names seed absent localhost pinned host.docker.internal \
    upstream.test short retired
  ask web 'resolve_hostname_of plain web; query plain order_db absent; reverse plain order_db; connect order_db plain; neighbor order_db'
  ask order_db 'resolve web web-back web-front plain upstream.test; connect web; connect_by_address plain'
  ask clerk 'resolve printer.office.test upstream.test; query printer.office.test'
  ask client 'resolve upstream.test names web; connect names; mac_address'
  for service in plain client; do ask $service egress "$upstream"; done
  ask sidecar 'resolve web order_db database; connect localhost; content /mnt/shared'
  ask agent 'resolve web upstream.test'
  ask tuned 'sysctls; text /run/secrets /etc/app.conf /etc/site.conf /srv/site'
  ask store 'content /srv/seeded /mnt/empty /run/secrets /inline'
  perform exec tuned /probe/once.sh exec identity
  ask web 'connect_through_host'
  for target in "$address:8080" 127.0.0.1:8080 "$address:8081" 127.0.0.1:8081; do fact "request to $target" "$(published "$target")"; done
  fact 'host names of the replicas' "$(awk '$1 == "hostname" && $3 == "pool" { print $2 }' "$OUT/owners" | sort -u | wc -l)"
  end_step up
}

step_unhealthy() {
  rm "$OUT/healthy"
  : >"$OUT/failed-checks"
  await 'the health check has failed more often than its retries allow' checks_failed 4
  ask web 'resolve order_db; connect order_db'
  end_step unhealthy
  touch "$OUT/healthy"
}

# Changes two services and removes one.
step_change() {
  RELEASE=2
  unset 'files[-1]'
  perform up
  await_ready web sidecar store
  ask web 'identity; resolve retired order_db'
  ask plain 'resolve web store; connect web'
  ask sidecar 'connect localhost'
  fact 'request to the published port' "$(published "$address:8080")"
  end_step change
}

# Each restart policy meets an exit. A wrong restart of the first three would precede that of the others.
step_crash() {
  tell client quit 0
  tell isolated quit 3
  tell agent quit 3
  for event in 'client exit 0' 'isolated exit 3' 'agent exit 3'; do await "$event" happened "$event"; done
  sleep 1
  tell store quit 1
  tell Api.v2 quit 0
  await_ready store Api.v2
  ask plain 'resolve store client Api.v2; connect store'
  end_step crash
}

step_restart() {
  perform restart store tuned
  await_ready store tuned
  ask plain 'resolve store; connect store'
  end_step restart
}

step_down() {
  perform down
  await 'all containers have stopped' no_probe_runs
  fact 'request to the published port' "$(published "$address:8080")"
  # The stop signal of a dependency must follow the exit of the service that depends on it.
  fact 'order of stops' "$(tail -n "+$first_event" "$OUT/events" | grep -xE 'Api.v2 exit 0|order_db TERM' | paste -sd ,)"
  end_step down
}

# Shows which data outlives the project.
step_again() {
  files=(store.yaml)
  perform up
  await_ready store
  end_step again
}

prepare
select_files
step_starting
step_up
step_unhealthy
step_change
step_crash
step_restart
step_down
step_again
((status == 0))
