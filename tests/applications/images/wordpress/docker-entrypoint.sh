#!/bin/bash
# Copies WordPress into the volume on the first start, and prepares Apache's environment.
set -eo pipefail

if [ "$1" = apache2 ]; then
  if [ ! -e index.php ]; then
    # Debian's package links to files of other packages, some of which are optional.
    tar --create --dereference --ignore-failed-read --exclude ./wp-config.php --exclude ./.htaccess \
      --directory /usr/share/wordpress . | tar --extract
    cp /usr/src/wp-config.php .
    chown -R www-data: .
  fi
  # shellcheck source=/dev/null
  . /etc/apache2/envvars
  mkdir -p "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR"
  rm -f "$APACHE_PID_FILE"
fi
exec "$@"
