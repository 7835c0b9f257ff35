# What the monitoring scripts add to deploy/hosts.bash. They source this from the project's directory.
# shellcheck shell=bash disable=SC2034,SC2154
profile=dist
# shellcheck source=/dev/null
. deploy/hosts.bash

at() { deploy/lab exec "$lab" "$@"; }                                            # a host, a command
start_at() { at "$@" </dev/null >>"$lab/servers.log" 2>&1 & disown; }            # the same, in the background
address() { deploy/lab address "$lab" "$1"; }
leader() { quiet m1 node ls --format json | jq -r 'select(.ManagerStatus == "Leader") | .Hostname'; }

# Unlike the function that it replaces, this one enables the metrics and calls a hook that a script can define.
daemon() {
  if declare -F before_daemon >/dev/null; then before_daemon "$1"; fi
  at "$1" sh -c "echo \$\$ >/run/daemon.pid; exec '$cluster' daemon --metrics-addr 0.0.0.0:9323" </dev/null >>"$lab/$1.log" 2>&1 &
  disown
}
kill_daemon() { at "$1" sh -c "kill -KILL \$(cat /run/daemon.pid)"; }

import_web() {
  deploy/images/web "$lab/web.tar"
  on m1 image import "$lab/web.tar"
}

# Writes $lab/ca.pem, and $lab/server.pem and $lab/server.key for these alternative names.
make_certificate() {
  local request=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90)
  "${request[@]}" -subj '/CN=Lab CA' -keyout "$lab/ca.key" -out "$lab/ca.pem" 2>/dev/null
  "${request[@]}" -subj /CN=server -keyout "$lab/server.key" -out "$lab/server.pem" -CA "$lab/ca.pem" -CAkey "$lab/ca.key" \
    -addext "subjectAltName=$1" -addext basicConstraints=CA:FALSE 2>/dev/null
}
