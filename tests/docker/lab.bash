# Sourced by the scripts beside it: installs docker's clients, boots a host with a daemon, and runs the script again there. Needs root.
#
# Compose, buildx and Traefik come from conda-forge, by micromamba. All is kept in target/tools/docker.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
root=$(realpath "$here/../..")
tools=$root/target/tools/docker
export CLUSTER_BIN=${CLUSTER_BIN:-$root/target/debug/cluster} DOCKER_HOST=unix:///run/cluster/docker.sock PYTHONPATH=$tools/python

install_tools() {
  "$root/deploy/packages" docker:docker.io pip:python3-pip npm:npm curl:curl jq:jq
  mkdir -p "$tools"
  [ -e "$tools/conda" ] || micromamba create -q -y -p "$tools/conda" -c conda-forge --no-deps docker-compose=2.40 docker-buildx traefik
  [ -e "$tools/python" ] || pip install -q --root-user-action ignore --target "$tools/python" testcontainers==4.15.0 docker==7.2.0 redis async-timeout pytest pytest-timeout paramiko
  [ -e "$tools/node_modules" ] || npm install --silent --prefix "$tools" testcontainers@11
  [ -e "$tools/debian.tar" ] || "$root/deploy/images/debian" "$tools/debian.tar" debian '{"Env":["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]}' \
    postgresql mariadb-server redis-server nginx-light prometheus python3 curl wget netcat-openbsd </dev/null
}

# As the official images: options go to the server, and another command is run in its place.
kind() { # name, port, what starts the server
  printf '#!/bin/sh\ncase $1 in -* | "" | %s) ;; *) command -v "$1" >/dev/null && exec "$@" ;; esac\n%s\n' "$1" "$3" >start
  printf 'FROM debian\nCOPY --chmod=755 start /start\nEXPOSE %s\nENTRYPOINT ["/start"]\n' "$2" >Dockerfile
  tar -c start Dockerfile | docker build -q -t "kind/$1" - >/dev/null
}

# The images debian, and kind/postgres, kind/mariadb, kind/redis and kind/nginx.
make_images() {
  docker load -q -i "$tools/debian.tar" >/dev/null
  kind postgres 5432 'PATH=$(echo /usr/lib/postgresql/*/bin):$PATH data=/var/lib/postgresql/data; install -d -m 700 -o postgres $data /run/postgresql
    as="setpriv --reuid postgres --regid postgres --clear-groups"; [ -e $data/PG_VERSION ] || $as initdb -A trust -D $data; exec $as postgres -D $data -h "*"'
  kind mariadb 3306 'install -d -o mysql /run/mysqld; exec mariadbd --user mysql --bind-address 0.0.0.0 "$@"'
  kind redis 6379 'exec redis-server --protected-mode no'
  kind nginx 80 'exec nginx -g "daemon off;"'
}

if [ -z "${LAB:-}" ]; then
  install_tools
  LAB=$(mktemp -d /tmp/cluster-lab-docker-XXXXXX)
  trap '"$root/deploy/lab" down "$LAB"; rm -rf "$LAB"' EXIT
  export LAB DOCKER_CONFIG=$LAB/docker
  mkdir -p "$DOCKER_CONFIG/cli-plugins"
  ln -s "$tools"/conda/bin/docker-{compose,buildx} "$DOCKER_CONFIG/cli-plugins"
  "$root/deploy/lab" up "$LAB" m1 >/dev/null
  "$root/deploy/lab" exec "$LAB" m1 "$CLUSTER_BIN" daemon </dev/null >"$LAB/log" 2>&1 &
  disown
  until "$root/deploy/lab" exec "$LAB" m1 "$CLUSTER_BIN" status >/dev/null 2>&1; do sleep 0.2; done
  "$root/deploy/lab" exec "$LAB" m1 "$here/${0##*/}" "$@"
  exit
fi
cd "$LAB"
