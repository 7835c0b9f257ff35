# Writes or loads a dump of all databases of a standalone MongoDB server: dump | load
# shellcheck shell=sh
set -e
user=$MONGO_INITDB_ROOT_USERNAME password=$MONGO_INITDB_ROOT_PASSWORD
[ -n "$user" ] || [ -z "$MONGO_INITDB_ROOT_USERNAME_FILE" ] || user=$(cat "$MONGO_INITDB_ROOT_USERNAME_FILE")
[ -n "$password" ] || [ -z "$MONGO_INITDB_ROOT_PASSWORD_FILE" ] || password=$(cat "$MONGO_INITDB_ROOT_PASSWORD_FILE")

# Runs a tool. The password is not an argument, because the host's users could read that.
tool() {
  [ -n "$user" ] || { "$@"; return; }
  "$@" --username "$user" --authenticationDatabase admin --config /dev/fd/3 3<<END
password: |-
  $password
END
}

is_up() { tool mongodump --quiet --db admin --collection system.version --out - >/dev/null </dev/null; }

dump() {
  # A new member of a replica set accepts no writes, so its dump could not be loaded.
  if grep -qsa -e '--repl[S]et' /proc/[0-9]*/cmdline || tool mongodump --quiet --db local --collection oplog.rs --out - | head -c 1 | od | grep -q ' '; then
    echo 'the server is a member of a replica set' >&2
    exit 1
  fi
  tool mongodump --archive
}

load() {
  # The image initializes its data with a temporary server.
  attempts=20
  until is_up && ! grep -qsa 'entrypoint-temp-mongo[d]' /proc/[0-9]*/cmdline && is_up; do
    # An attempt without a server takes 30 seconds by itself.
    grep -qsa 'entrypoint-temp-mongo[d]' /proc/[0-9]*/cmdline || attempts=$((attempts - 1))
    [ "$attempts" -gt 0 ] || { echo 'the server did not start listening' >&2; exit 1; }
    sleep 1
  done
  tool mongorestore --archive --drop --stopOnError --writeConcern '{w: 1, j: true}'
}

"$1"
