# Writes or loads a dump of all databases of a MySQL or MariaDB server: dump | load
# shellcheck shell=sh
set -e
password=${MARIADB_ROOT_PASSWORD:-$MYSQL_ROOT_PASSWORD} file=${MARIADB_ROOT_PASSWORD_FILE:-$MYSQL_ROOT_PASSWORD_FILE}
[ -n "$password" ] || [ -z "$file" ] || password=$(cat "$file")
export MYSQL_PWD="$password"
client=$(command -v mariadb || command -v mysql) || { echo 'the container has no mysql or mariadb client' >&2; exit 1; }

query() { "$client" --user=root --batch --skip-column-names --execute="$1" </dev/null; }

dump() {
  set -- --user=root --all-databases --single-transaction --routines --events --hex-blob --max-allowed-packet=1G
  tool=$(command -v mariadb-dump || command -v mysqldump)
  # A new server cannot take over the transaction IDs, because its initialization has used some.
  if "$tool" --help | grep -q set-gtid-purged; then set -- "$@" --set-gtid-purged=OFF; fi
  exec "$tool" "$@"
}

load() {
  # The images initialize their data with a temporary server, which has no network.
  attempts=600
  until [ "$(query 'select @@skip_networking' 2>/dev/null)" = 0 ]; do
    attempts=$((attempts - 1))
    [ "$attempts" -gt 0 ] || { query 'select 1'; echo 'the server did not start listening' >&2; exit 1; }
    sleep 1
  done
  query 'set global max_allowed_packet = 1073741824'
  # MariaDB's health check keeps a new password in the data directory, and the dump has the old one.
  health=$(sed -n 's/^password=//p' "$(query 'select @@datadir')/.my-healthcheck.cnf" 2>/dev/null | sed "s/[\\\\']/&&/g")
  {
    cat
    echo 'flush privileges;'
    for host in ${health:+127.0.0.1 ::1 localhost}; do
      printf "alter user if exists healthcheck@'%s' identified by '%s';\n" "$host" "$health"
    done
  } | "$client" --user=root --max-allowed-packet=1G
}

"$1"
