# shellcheck shell=bash
# Writes and reads records through each application. `write_NAME RECORD` stores one record, and
# `read_NAME RECORD...` prints the stored records in order, given those that it should find.
#
# Clients run in another service's container or on the client host, and reach the servers by name.

: "${lab:?}"

write_rabbitmq() { inside task_worker python3 client.py publish "$1"; }
read_rabbitmq() { inside task_worker python3 client.py peek; }

write_celery() { inside task_worker python3 client.py submit "$1"; }
read_celery() { inside task_worker python3 client.py results "$@"; }

postgres() {
  inside --env "PGPASSWORD=$(<"$lab/project/postgres/password.txt")" task_worker \
    psql --no-align --tuples-only --command "$1" 'host=order_db user=orders connect_timeout=10'
}
write_postgres() { postgres "INSERT INTO orders (name) VALUES ('$1')"; }
read_postgres() { postgres 'SELECT name FROM orders ORDER BY id'; }

redis() { inside task_worker timeout 30 redis-cli -e -h result_cache "$@"; }
write_redis() { redis rpush records "$1"; }
read_redis() { redis lrange records 0 -1; }

etcd() { # member, etcdctl's arguments...
  inside task_worker etcdctl --command-timeout 20s --endpoints "http://etcd_$1:2379" "${@:2}"
}
write_etcd() { etcd 1 put "records/$1" "$1"; }
read_etcd() {
  local member values=()
  for member in 1 2 3; do
    values+=("$(etcd $member get --prefix records/ --sort-by create --print-value-only)") || return
  done
  [[ ${values[0]} == "${values[1]}" && ${values[0]} == "${values[2]}" ]] || { echo "the members differ: ${values[*]}" >&2; return 1; }
  echo "${values[0]}"
}

write_s6() { inside --user 1000 file_server sh -c "echo $1 >>/config/records"; }
read_s6() { http 8080 /records; }

wordpress() { http 8080 "$@" --cookie "$lab/cookies" --cookie-jar "$lab/cookies"; }
install_wordpress() {
  wordpress '/wp-admin/install.php?step=2' --data 'weblog_title=Test&user_name=admin&admin_email=admin@apps.test' \
    --data 'admin_password=test-password&admin_password2=test-password&pw_weak=1' | grep -F 'Success!' &&
    wordpress /wp-login.php --data 'log=admin&pwd=test-password'
}

# A record is a post in MariaDB that names an uploaded file in WordPress's own volume.
write_wordpress() {
  local nonce file
  nonce="X-WP-Nonce: $(wordpress '/wp-admin/admin-ajax.php?action=rest-nonce')" &&
    file=$(wordpress '/?rest_route=/wp/v2/media' --header "$nonce" --header 'Content-Type: text/plain' \
      --header "Content-Disposition: attachment; filename=$1.txt" --data-binary "$1" | jq -er .source_url) &&
    wordpress '/?rest_route=/wp/v2/posts' --header "$nonce" --data "status=publish&title=record+/${file#http://*/}"
}
read_wordpress() {
  local files file
  files=$(http 8080 '/?rest_route=/wp/v2/posts&search=record&orderby=id&order=asc' | jq -r '.[].title.rendered | ltrimstr("record ")') || return
  for file in $files; do
    http 8080 "$file" --write-out '\n' || return
  done
}

# Succeeds if a query returns as many series as there are hosts.
three_series() { # query, optional time
  local count
  count=$(http 9090 /api/v1/query --data-urlencode "query=count($1)" --data "time=${2:-}" | jq -r '.data.result[0].value[1] // 0') || return
  [ "$count" = 3 ] || { echo "expected 3 series for $1, but got $count" >&2; return 1; }
}

# A record is a time at which Prometheus had fresh samples from all hosts.
scraped_since() { # time, record
  local now=$EPOCHSECONDS
  three_series "timestamp(node_memory_MemTotal_bytes) > $1" "$now" && echo "$1 $now" >"$lab/$2.times"
}
write_prometheus() { eventually scraped_since "$EPOCHSECONDS" "$1"; }
read_prometheus() {
  local record start end
  http 9090 /-/ready >/dev/null || return
  for record; do
    read -r start end <"$lab/$record.times" && three_series "timestamp(node_memory_MemTotal_bytes) > $start" "$end" || return
    echo "$record"
  done
}
