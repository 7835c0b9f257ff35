# shellcheck shell=bash
# One host with the router and an idle container, in whose network the tests start their servers.

root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
tools=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")/tools
binary=${CLUSTER_BIN:-$root/target/debug/cluster}

# enter_host PROGRAM ARGUMENT...: runs the program again on a new host, unless it already runs on one.
enter_host() {
  if [ -n "${ROUTER_BED:-}" ]; then
    cd "$ROUTER_BED" || exit
    return
  fi
  ROUTER_BED=$(mktemp -d)
  trap '"$root/deploy/lab" down "$ROUTER_BED"; rm -rf "$ROUTER_BED"' EXIT
  "$root/deploy/lab" up "$ROUTER_BED" host >/dev/null
  "$root/deploy/lab" exec "$ROUTER_BED" host env ROUTER_BED="$ROUTER_BED" CLUSTER_BIN="$(realpath "$binary")" \
    CARGO_TARGET_DIR="${tools%/*}" "$(realpath "$1")" "${@:2}"
  exit
}

# within SECONDS COMMAND...: repeats a command until it succeeds.
within() {
  local deadline=$((SECONDS + $1))
  until "${@:2}" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || { "${@:2}"; return; }
    sleep 0.1
  done
}

# start_router NAME,OPTIONS...: routes NAME.proxy.test with both schemes to the container. Sets
# `replica` to its address and `network` to its namespace, and writes `cert.pem` and `key.pem`.
# shellcheck disable=SC2034
start_router() {
  local route routes=()
  for route; do routes+=(--route "http://${route/,/.proxy.test,}" --route "https://${route/,/.proxy.test,}"); done
  "$binary" daemon >daemon.log 2>&1 &
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy.test \
    -addext 'subjectAltName=DNS:*.proxy.test,IP:127.0.0.1' -keyout key.pem -out cert.pem 2>/dev/null
  "$root/deploy/images/web" web.tar 2>/dev/null
  within 60 "$binary" status
  {
    "$binary" init && "$binary" image import web.tar && "$binary" certificate import cert.pem key.pem &&
      "$binary" service create --detach --name web "${routes[@]}" web sleep 987654
  } >setup.log 2>&1 || { cat setup.log >&2; return 1; }
  within 60 pgrep -f '^sleep 987654'
  network=/proc/$(pgrep -f '^sleep 987654')/ns/net
  replica=$(nsenter --net="$network" ip -4 -json address show scope global | jq -r '[.[].addr_info[].local | values][0]')
  within 60 sh -c "curl --silent --show-error --noproxy 127.0.0.1 --insecure https://127.0.0.1 && '$binary' route ls | grep -F 1/1"
}
