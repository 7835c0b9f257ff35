#!/bin/sh
# Installs `cluster` from a release directory on a web server. The download is verified first, and a
# failure changes nothing. All code is in functions, so a truncated copy of this script does nothing.
set -eu

usage() {
  cat >&2 <<'USAGE'
usage: install.sh [--prefix DIRECTORY] URL   installs the client, which sets up servers over ssh
       install.sh --server URL               installs the .deb or .rpm, which starts the daemon

URL is the directory that contains SHA256SUMS. The default prefix is /usr/local for root, and
~/.local for other users.
USAGE
  exit 2
}

fail() { # what failed, what to do
  printf 'error: %s\n  fix: %s\nNothing was installed.\n' "$1" "$2" >&2
  exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

parse_arguments() {
  url='' prefix='' is_server=''
  while [ $# -gt 0 ]; do
    case $1 in
      --server) is_server=1 ;;
      --prefix) if [ -n "${2:-}" ]; then prefix=$2 && shift; else usage; fi ;;
      -*) usage ;;
      *) if [ -z "$url" ]; then url=${1%/}; else usage; fi ;;
    esac
    shift
  done
  if [ -z "$url" ] || { [ -n "$is_server" ] && [ -n "$prefix" ]; }; then usage; fi
  case $url in
    *[@?#]*) fail "the URL contains credentials, a query or a fragment" "pass the URL of the directory that contains SHA256SUMS" ;;
    https://*) protocols='=https' ;;
    http://*)
      protocols='=http,https'
      echo "warning: $url does not use HTTPS, so anyone on the network path can replace its files" >&2
      ;;
    *) fail "$url is not an HTTP or HTTPS URL" "pass the URL of the directory that contains SHA256SUMS" ;;
  esac
}

check_machine() {
  for program in curl tar gzip awk; do
    has $program || fail "the program $program is missing" "install $program, and run this script again"
  done
  has sha256sum || has shasum || fail "the program sha256sum is missing" "install coreutils, and run this script again"
  case $(uname -m) in
    x86_64 | amd64) architecture=x86_64 debian_architecture=amd64 ;;
    aarch64 | arm64) architecture=aarch64 debian_architecture=arm64 ;;
    *) fail "releases have no binary for the architecture $(uname -m)" "use an amd64 or arm64 machine" ;;
  esac
  case $(uname -s) in
    Linux) platform=$architecture ;;
    Darwin) platform=macos-$architecture ;;
    *) fail "releases have no binary for $(uname -s)" "use Linux or macOS" ;;
  esac
}

download() { # a file name, its size limit
  status=0
  curl --fail --silent --show-error --location --proto "$protocols" --connect-timeout 60 --speed-limit 1 --speed-time 60 \
    --max-filesize "$2" --output "$work/$1" "$url/$1" || status=$?
  [ $status != 23 ] || fail "cannot write to $work" "free some space there, or set TMPDIR to another directory"
  [ $status = 0 ] || fail "cannot download $url/$1" "check the connection, and that the URL names the directory that contains SHA256SUMS"
}

# Downloads and verifies the only file whose name matches, and sets `file` to its path.
fetch() { # an extended regular expression, a description
  download SHA256SUMS 65536
  entry=$(awk -v pattern="^$1\$" '{ sub(/\r$/, "") } $2 ~ pattern { count++; entry = $1 " " $2 } END { if (count == 1) print entry }' "$work/SHA256SUMS")
  [ -n "$entry" ] || fail "$url/SHA256SUMS does not list exactly one $2" "check that the URL names one release, which supports this machine"
  name=${entry#* }
  file=$work/$name
  echo "Downloading $url/$name" >&2
  download "$name" 536870912
  digest=$(if has sha256sum; then sha256sum; else shasum -a 256; fi <"$file")
  [ "${digest%% *}" = "${entry%% *}" ] ||
    fail "$name does not match its checksum, so it is incomplete or was altered" "try again, and report it to the publisher if it happens again"
}

install_server() {
  [ "$(id -u)" = 0 ] || fail "installing a package needs root" "run this script with sudo"
  if has apt-get; then
    fetch "cluster_[0-9.]+_${debian_architecture}[.]deb" "Debian package for $debian_architecture"
    # A new server may not have the lists in which apt finds the dependencies.
    apt-get install --simulate "$file" >/dev/null 2>&1 || apt-get update -qq
    set -- env DEBIAN_FRONTEND=noninteractive apt-get -o APT::Sandbox::User=root -o DPkg::Lock::Timeout=600 install --yes "$file"
  elif has dnf; then
    fetch "cluster-[0-9.]+-1[.]${architecture}[.]rpm" "RPM package for $architecture"
    set -- dnf install --assumeyes "$file"
  else
    fail "this machine has neither apt-get nor dnf" "install the client on your own machine, and run: cluster init USER@HOST"
  fi
  "$@" </dev/null || { echo "error: the package manager failed to install $name; its output above has the reason" >&2; exit 1; }
  echo "Installed $(/usr/bin/cluster --version). Next, run \`cluster init\` or \`cluster join\`."
  [ -d /run/systemd/system ] || echo "warning: systemd is not running, so start the daemon first: cluster daemon" >&2
  case $(cluster --version) in
    *'(client only)') echo "warning: the client $(command -v cluster) hides /usr/bin/cluster; remove that client" >&2 ;;
  esac
}

# A client must neither replace nor hide the binary that runs this host's daemon.
refuse_full_binary() { # a path
  case $("$1" --version 2>/dev/null) in
    '' | *'(client only)') ;;
    *) fail "$1 is not a client-only binary" "upgrade nodes with \`cluster upgrade $url\`, remove that file, or pass another --prefix" ;;
  esac
}

# Creates a directory, and records each new one so that a failure can remove it.
make_directory() {
  [ ! -d "$1" ] || return 0
  make_directory "$(dirname "$1")"
  mkdir "$1" || fail "cannot create $1" "free some space, run this script with sudo, or pass another --prefix"
  created="$1
$created"
}

# Unpacks each file on the file system of its destination, so that the last steps only rename them.
stage_client() {
  errors=''
  { staged=$(mktemp -d "$prefix/bin/.cluster.XXXXXX") && staged_share=$(mktemp -d "$prefix/share/cluster/.cluster.XXXXXX") &&
    errors=$(tar -xzof "$file" -C "$staged" --strip-components=1 2>&1 && mv "$staged/man" "$staged_share" 2>&1) &&
    echo "$url" >"$staged_share/release-url"; } ||
    fail "cannot unpack $name in $prefix$(printf %s "$errors" | awk 'NR == 1 { print " (" $0 ")" }')" "free some space there, or pass another --prefix"
}

install_client() {
  if [ -z "$prefix" ]; then
    refuse_full_binary /usr/bin/cluster
    if [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix=${HOME:+$HOME/.local}; fi
    [ -n "$prefix" ] || fail "HOME is not set" "pass --prefix"
  fi
  case $prefix in /*) ;; *) prefix=$PWD/$prefix ;; esac
  [ "${prefix%/}" != /usr/local ] || refuse_full_binary /usr/bin/cluster
  refuse_full_binary "$prefix/bin/cluster"
  [ ! -d "$prefix/bin/cluster" ] || fail "$prefix/bin/cluster is a directory" "remove it, or pass another --prefix"
  fetch "cluster-client-[0-9.]+-${platform}[.]tar[.]gz" "client for $platform"
  tar -tzf "$file" >/dev/null || fail "$name is damaged, although it matches its checksum" "report this to the publisher"
  for directory in bin share/cluster share/man/man1; do
    make_directory "$prefix/$directory"
    [ -w "$prefix/$directory" ] || fail "cannot write to $prefix/$directory" "run this script with sudo, or pass another --prefix"
  done
  stage_client
  version=$("$staged/cluster" --version) || version=''
  [ -n "$version" ] ||
    fail "the binary does not run on this machine" "use a prefix that is not mounted with noexec and, on Linux, glibc 2.34 or later"
  { mv -f "$staged_share"/man/*.1 "$prefix/share/man/man1/" && mv -f "$staged_share/release-url" "$prefix/share/cluster/" &&
    mv -f "$staged/cluster" "$prefix/bin/cluster"; } || fail "cannot move the files into $prefix" "free some space there, and try again"
  created=''
  echo "Installed $version as $prefix/bin/cluster."
  [ "$(command -v cluster)" = "$prefix/bin/cluster" ] || echo "Put it first in your PATH: export PATH=\"$prefix/bin:\$PATH\""
  echo "Create a cluster with: cluster init root@HOST"
}

clean_up() {
  rm -rf "$work"
  [ -z "$staged" ] || rm -rf "$staged"
  [ -z "$staged_share" ] || rm -rf "$staged_share"
  printf %s "$created" | while IFS= read -r directory; do rmdir "$directory" 2>/dev/null || true; done
}

main() {
  umask 022
  parse_arguments "$@"
  check_machine
  staged='' staged_share='' created=''
  work=$(mktemp -d) || fail "cannot create a temporary directory" "free some space, or set TMPDIR to another directory"
  trap clean_up EXIT
  trap 'exit 130' HUP INT TERM
  if [ -n "$is_server" ]; then install_server; else install_client; fi
}

{ main "$@"; }
