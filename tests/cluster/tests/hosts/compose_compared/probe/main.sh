#!/bin/sh
# The main process of every compared container. It records its start and its signals, and then runs
# the requests that scenario.sh writes to its named pipe. Each request calls a function of facts.sh.
#
#   PROBE          the name under which it reports
#   PROBE_PEER     the service whose namespaces it may share
#   PROBE_START    requests to run before any other, separated by semicolons
#   PROBE_LINGER   the seconds between a stop signal and the exit
# shellcheck source-path=SCRIPTDIR source=facts.sh
. /probe/facts.sh

stop() {
  event "$1"
  if [ -n "${PROBE_LINGER:-}" ]; then sleep "$PROBE_LINGER"; fi
  quit 0
}

quit() {
  event "exit $1"
  exit "$1"
}

# Records a stop signal that is sent to more than the main process.
child() {
  trap 'event "TERM in a child"; exit' TERM
  sleep 3600 &
  wait
}

for signal in HUP INT QUIT TERM USR1 USR2; do
  # shellcheck disable=SC2064 # The signal's name must be expanded now.
  trap "stop $signal" $signal
done
register
requests=/out/requests/$PROBE
mkfifo -m 666 "$requests.$instance"
exec 3<>"$requests.$instance"
mv "$requests.$instance" "$requests"
fact arguments "$(printf '[%s]' "$@")"
event start
eval "${PROBE_START:-}"
child &
if [ "$(namespace net)" = own ]; then
  fact 'listening on port 80' "$(outcome httpd -p 0.0.0.0:80 -h /www)"
fi
event ready
while :; do
  if read -r request <&3; then eval "$request"; fi
done
