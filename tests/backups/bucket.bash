# Adds an S3 server on the host `s3` to the lab of deploy/hosts.bash, for the scripts that source both.
# shellcheck shell=bash disable=SC2154

start_bucket() { # garage or seaweedfs
  PATH=$(tests/backups/tools):$PATH
  deploy/lab exec "$lab" s3 "$PWD/tests/backups/s3-server" "$1" "$lab/bucket" </dev/null >/dev/null 2>&1 &
  disown
  until_true 120 "an S3 server" test -e "$lab/bucket/ready"
  # shellcheck source=/dev/null
  . "$lab/bucket/ready"
  echo 'a passphrase for the lab' >"$lab/passphrase"
  AWS_ENDPOINT_URL=http://$(deploy/lab address "$lab" s3):9000
  export AWS_ENDPOINT_URL RESTIC_PASSWORD_FILE=$lab/passphrase
}

seconds_since() { awk -v start="$1" -v now="$EPOCHREALTIME" 'BEGIN { printf "%.2f", now - start }'; }
