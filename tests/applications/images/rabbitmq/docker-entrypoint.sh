#!/bin/bash
# Gives the data directory to RabbitMQ's user, and runs the command as that user.
set -euo pipefail

if [[ $1 == rabbitmq* && $EUID == 0 ]]; then
  # A health check runs as root, so a cookie that it created first would be unreadable for the server.
  cookie=$HOME/.erlang.cookie
  [ -s "$cookie" ] || (umask 077 && head -c 15 /dev/urandom | base32 | tr -d '\n' >"$cookie")
  chown -R rabbitmq: "$HOME"
  exec gosu rabbitmq "$@"
fi
exec "$@"
