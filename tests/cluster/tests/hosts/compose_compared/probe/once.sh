#!/bin/sh
# Runs one request outside the main process, as a health check, a hook or `exec` does. The first
# argument is added to the name under which it reports.
PROBE=$PROBE+$1
# shellcheck source-path=SCRIPTDIR source=facts.sh
. /probe/facts.sh
shift
"$@"
