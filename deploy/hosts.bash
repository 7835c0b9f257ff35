# Five hosts on this machine with a cluster on them, for the scripts that show one. They source this from the project's folder, and may set `keep` (what
# is up at the end stays), `profile` (debug or release) and `address_pool`. Everything is gone when the script ends.

keep=${keep:-} profile=${profile:-debug}
lab=$(mktemp -d /tmp/cluster-demo.XXXXXX)
hosts="m1 m2 m3 w1 w2"
PATH=$PATH:/usr/sbin:/sbin
step() { printf '\n\033[1m# %s\033[0m\n' "$*"; }
fail() { printf '\n%s failed: %s\n' "$0" "$*" >&2; for h in $hosts; do echo "--- log of $h"; tail -n 20 "$lab/$h.log" 2>/dev/null; done >&2; exit 1; }
finish() {
  local status=$?
  if [ -n "$keep" ] && [ $status = 0 ]; then return; fi
  deploy/lab down "$lab" || true
  rm -rf "$lab"
}
trap finish EXIT

quiet() { local host=$1; shift; deploy/lab exec "$lab" "$host" "$cluster" "$@"; }
on() { # host, words of a command: print it, run it, print what came back
  local host=$1; shift
  printf '\n%s# cluster %s\n' "$host" "$*"
  quiet "$host" "$@" </dev/null || fail "'cluster $*' on $host ended with $?"
}
daemon() { deploy/lab exec "$lab" "$1" "$cluster" daemon </dev/null >>"$lab/$1.log" 2>&1 & disown; }
until_true() { # seconds, what is awaited, command...
  local seconds=$1 what=$2; shift 2
  local deadline=$((SECONDS + seconds))
  until "$@"; do [ $SECONDS -lt $deadline ] || fail "after $seconds s: not yet $what"; sleep 0.1; done
}
answers() { quiet "$1" status >/dev/null 2>&1; }

# With CLUSTER_BIN it builds nothing.
build_cluster() {
  step "Build (the first one takes some minutes)"
  deploy/packages nft:nftables ip:iproute2 busybox:busybox-static pgrep:procps
  [ -n "${CLUSTER_BIN:-}" ] || deploy/packages cc:gcc /usr/include/stdio.h:libc6-dev
  [ -n "${CLUSTER_BIN:-}" ] || command -v cargo >/dev/null ||
    fail "cargo is not in root's PATH; install Rust for root, or set CLUSTER_BIN to a binary that you have built"
  [ -n "${CLUSTER_BIN:-}" ] || cargo build --profile "$profile" --package cluster --no-default-features --features "${features:-node}"
  cluster=$(realpath "${CLUSTER_BIN:-${CARGO_TARGET_DIR:-target}/$profile/cluster}")
}

boot_cluster() { # its name, further hosts without a daemon
  local name=$1 host address manager worker; shift
  step "Five hosts on one machine: each has its own network, processes, files and control groups"
  # shellcheck disable=SC2086
  deploy/lab up "$lab" $hosts "$@"
  for host in $hosts; do daemon "$host"; done
  for host in $hosts; do until_true 20 "a daemon on $host" answers "$host"; done

  step "A cluster of three managers and two workers"
  on m1 init --name "$name" ${address_pool:+--addr-pool "$address_pool"}
  address=$(deploy/lab address "$lab" m1):4740
  manager=$(quiet m1 join-token manager -q) worker=$(quiet m1 join-token worker -q)
  for host in m2 m3; do on "$host" join --token "$manager" "$address"; done
  for host in w1 w2; do on "$host" join --token "$worker" "$address"; done
  on m1 node ls
}
