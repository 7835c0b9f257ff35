#!/bin/bash
# Gives the working directory to Redis's user, and runs the server as that user.
set -euo pipefail

[[ $1 != -* ]] || set -- redis-server "$@"
if [[ $1 == redis-server && $EUID == 0 ]]; then
  chown -R redis: .
  exec gosu redis "$@" --protected-mode no
fi
exec "$@"
