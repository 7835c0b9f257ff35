# shellcheck shell=bash
# The checks, and the steps of the scenario that run them.

: "${lab:?}" "${hosts:?}"
applications=(postgres redis rabbitmq celery etcd wordpress s6 prometheus)
# Eleven services with one replica, two Celery workers, and node-exporter on each host.
container_count=16
records=()
failures=0

# Prints one line with the result of a command. A failure also prints the end of the command's output.
check() { # description, command...
  local start=$SECONDS
  echo "== $1" >>"$lab/checks.log"
  if "${@:2}" >"$lab/output" 2>&1; then
    echo "ok    $1 ($((SECONDS - start)) s)"
  else
    echo "FAIL  $1 ($((SECONDS - start)) s)"
    tail -n 20 "$lab/output" | sed 's/^/      /' >&2
    failures=$((failures + 1))
  fi
  cat "$lab/output" >>"$lab/checks.log"
}

# Like `check`, for a step without which the later checks are meaningless.
require() {
  local before=$failures
  check "$@"
  [ $failures = "$before" ] || exit 1
}

# Succeeds if a command prints the expected words, with any white space between them.
prints() { # expected words, command...
  local output words
  output=$("${@:2}") || return
  read -r -a words <<<"${output//$'\n'/ }"
  [ "${words[*]}" = "$1" ] || { echo "expected '$1', but got '${words[*]}'"; return 1; }
}

has_records() { # application, records...
  prints "${*:2}" "read_$1" "${@:2}"
}

# Only reads are repeated while an application recovers. The write that follows must succeed at once.
keeps_and_adds() { # application, new record
  eventually has_records "$1" "${records[@]}" && "write_$1" "$2" && has_records "$1" "${records[@]}" "$2"
}

check_data() { # name of the step, which is also the new record
  local application
  for application in "${applications[@]}"; do
    check "$1: $application has its ${#records[@]} records and stores another" keeps_and_adds "$application" "$1"
  done
  records+=("$1")
}

# Succeeds if all containers are running, and none of them is in the given output of `containers`.
replaced() {
  local current
  current=$(containers) || return
  echo "$current"
  [ -n "$1" ] && [ "$(wc -l <<<"$current")" = $container_count ] && ! grep -Fx "$1" <<<"$current"
}

# Succeeds if none of the containers in a list should still run. A worker may take some time to exit.
unwanted() {
  local wanted
  wanted=$(cluster ps --no-trunc --format json | jq -r 'select(.DesiredState == "Running") | .ID') || return
  [ -n "$wanted" ] && ! grep -F "$wanted" <<<"$1"
}

# Succeeds if each host runs node-exporter, an etcd member and at least two other containers.
spread() {
  containers | awk '{ print; count[$3]++ } END { for (host in count) busy += count[host] >= 4; exit busy != 3 }'
}

# Succeeds if the log of a service's current container contains a text.
logged() { # service, text
  local id
  id=$(containers | awk -v name="apps-${1//_/-}.1" '$2 == name { print $1 }')
  cluster logs "$id" 2>&1 | grep -F "$2"
}

# Prints the name and the user of process 1.
first_process() { inside "$1" ps -o comm= -o user:16= 1; }

# A mount point below / is visible only if the bind mount is recursive and /proc is the host's.
exports_host() {
  three_series 'node_filesystem_size_bytes{mountpoint="/var/lib/cluster"} > 0' &&
    three_series 'node_network_mtu_bytes{device="lo"}'
}

mariadb_events() {
  # shellcheck disable=SC2016 # The container's shell expands the variable.
  inside wordpress sh -c 'mariadb -N -h wordpress_db -u wordpress -p"$WORDPRESS_DB_PASSWORD" -e "SELECT name FROM events" wordpress'
}

check_initialization() { # name of the step, expected events in PostgreSQL
  check "$1: PostgreSQL was initialized once, and migrated once by each deploy" prints "$2" postgres 'SELECT name FROM events ORDER BY id'
  check "$1: MariaDB was initialized once" prints initialized mariadb_events
}

check_release() { # name of the step, release
  local host
  for host in "${hosts[@]}"; do
    via=$host check "$1: nginx serves the file of $2 through $host" prints "$2" http 8080 /release
  done
  check "$1: Prometheus uses the directory of $2" eventually three_series "up{release=\"$2\"} == 1"
}

deploy() { cluster deploy --yes --timeout 10m; }

first_deploy() {
  require "deploy: all services become healthy" deploy
  check "deploy: each host runs at least four containers" spread
  check "deploy: WordPress is installed through the published port" install_wordpress
  check "deploy: s6-svscan is process 1" prints 's6-svscan root' first_process file_server
  check "deploy: nginx is process 1 and not root" prints 'nginx www-data' first_process proxy
  check "deploy: PostgreSQL is process 1 and not root" prints 'postgres postgres' first_process order_db
  check "deploy: RabbitMQ's node is named after its host name" logged message_broker rabbit@my-rabbit
  check "deploy: node-exporter reports the file systems and devices of each host" eventually exports_host
  check_release deploy release-1
  check_data deploy
  check_initialization deploy 'initialized migrated'
}

redeploy() {
  local before
  before=$(containers)
  sed -i 's/^RELEASE=1$/RELEASE=2/; s/release-1/release-2/' "$lab"/project/{.env,nginx/release.conf,prometheus/prometheus.yml}
  check "redeploy: all services become healthy" deploy
  check "redeploy: every earlier container was told to stop" unwanted "$before"
  check "redeploy: every container is replaced" eventually replaced "$before"
  check "redeploy: PostgreSQL was shut down cleanly" logged order_db 'database system was shut down at'
  check "redeploy: the migration waited for the new PostgreSQL container" \
    prints migrated postgres 'SELECT name FROM events WHERE created > pg_postmaster_start_time()'
  check_release redeploy release-2
  check_data redeploy
}

crash() {
  local before
  before=$(containers)
  require "crash: the main process of every container is killed" kill_containers
  check "crash: every container is restarted" eventually replaced "$before"
  check "crash: PostgreSQL recovered from its log" logged order_db 'automatic recovery in progress'
  check_data crash
}

power_loss() { # host
  local before
  before=$(containers | awk -v host="$1" '$3 == host')
  require "outage-$1: the host loses power and returns" power_cycle "$1"
  check "outage-$1: the host's containers are restarted" eventually replaced "$before"
  check_data "outage-$1"
}
