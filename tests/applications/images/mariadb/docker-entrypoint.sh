#!/bin/bash
# Creates the database and its user on the first start, and runs the server as its own user.
set -euo pipefail
shopt -s nullglob

initialize() { # the server's command
  local server script
  mariadb-install-db --auth-root-authentication-method=normal --skip-test-db

  # The temporary server has no TCP port, so clients never see a partly initialized database.
  "$@" --skip-networking &
  server=$!
  until mariadb-admin --user root --silent ping; do
    kill -0 $server
    sleep 1
  done
  mariadb --user root <<SQL
CREATE DATABASE \`$MARIADB_DATABASE\`;
GRANT ALL ON \`$MARIADB_DATABASE\`.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
  for script in /docker-entrypoint-initdb.d/*.sql; do mariadb --user root "$MARIADB_DATABASE" <"$script"; done
  mariadb --user root --execute "SET PASSWORD = PASSWORD('$MARIADB_ROOT_PASSWORD')"
  kill $server
  wait $server
}

[[ $1 != -* ]] || set -- mariadbd "$@"
if [ "$1" = mariadbd ]; then
  if [ $EUID = 0 ]; then
    chown -R mysql: /var/lib/mysql /run/mysqld
    exec gosu mysql "$0" "$@"
  fi
  [ -d /var/lib/mysql/mysql ] || initialize "$@"
fi
exec "$@"
