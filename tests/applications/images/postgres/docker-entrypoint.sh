#!/bin/bash
# Creates the database on the first start, and runs the server as its own user.
set -euo pipefail
shopt -s nullglob

initialize() {
  local password=${POSTGRES_PASSWORD:-$(<"$POSTGRES_PASSWORD_FILE")} script
  local -x PGUSER=${POSTGRES_USER:-postgres}
  local -x PGDATABASE=${POSTGRES_DB:-$PGUSER}
  initdb --username "$PGUSER" --pwfile <(echo "$password") --auth-local trust --auth-host scram-sha-256
  echo 'host all all samenet scram-sha-256' >>"$PGDATA/pg_hba.conf"
  printf '%s\n' "listen_addresses = '*'" 'jit = off' >>"$PGDATA/postgresql.conf"

  # The temporary server has no TCP port, so clients never see a partly initialized database.
  pg_ctl --wait --options "-c listen_addresses=''" start
  [ "$PGDATABASE" = postgres ] || createdb --maintenance-db postgres "$PGDATABASE"
  for script in /docker-entrypoint-initdb.d/*; do
    case $script in
      *.sql) psql --set ON_ERROR_STOP=1 --file "$script" ;;
      *.sh) "$script" ;;
    esac
  done
  pg_ctl --wait --mode fast stop
}

[[ $1 != -* ]] || set -- postgres "$@"
if [ "$1" = postgres ]; then
  if [ $EUID = 0 ]; then
    chown -R postgres: "$PGDATA" /run/postgresql
    chmod 700 "$PGDATA"
    exec gosu postgres "$0" "$@"
  fi
  [ -s "$PGDATA/PG_VERSION" ] || initialize
fi
exec "$@"
