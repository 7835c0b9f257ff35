# The phases of the tiers `gate` and `full`. Test concurrency is configured in .config/nextest.toml.
# shellcheck shell=bash disable=SC2154

setup() {
  local tool
  for tool in cargo micromamba; do
    command -v $tool >/dev/null || { echo "tests/run needs $tool in root's PATH; see docs/testing.md" >&2; exit 1; }
  done
  deploy/packages cc:gcc /usr/include/stdio.h:libc6-dev git:git python3:python3 column:bsdextrautils \
    nft:nftables ip:iproute2 busybox:busybox-static nginx:nginx-light docker-registry:docker-registry curl:curl \
    runc:runc crun:crun wrk:wrk sshd:openssh-server ssh:openssh-client pebble:pebble openssl:openssl dockerd:docker.io \
    iptables:iptables ps:procps jq:jq socat:socat script:bsdutils tcpdump:tcpdump conntrack:conntrack getfattr:attr \
    mkfs.btrfs:btrfs-progs dnsmasq:dnsmasq-base ufw:ufw firewalld:firewalld dbus-daemon:dbus-daemon shellcheck:shellcheck \
    rpmbuild:rpm mkfs.xfs:xfsprogs faketime:faketime \
    /usr/x86_64-linux-gnu/include/asm/unistd.h:linux-libc-dev-amd64-cross \
    /usr/aarch64-linux-gnu/include/asm/unistd.h:linux-libc-dev-arm64-cross \
    /usr/arm-linux-gnueabihf/include/asm/unistd.h:linux-libc-dev-armhf-cross
  deploy/plugin nextest 0.9.148
}

lints() {
  say "Formatting, lints, the build, and the licenses and sources of dependencies"
  cargo fmt --all --check
  tests/shellcheck
  tests/ruff
  tests/actionlint
  tests/typescript
  cargo build --quiet --workspace --all-targets
  build_client
  deploy/plugin deny 0.20.2
  cargo deny --log-level error check --hide-inclusion-graph bans licenses sources
}

# Builds the client-only binary as `cluster-client`. With the same packages selected, only the CLI is
# compiled again.
build_client() {
  cargo build --quiet --workspace --no-default-features --bin cluster --example commit
  "$target/debug/cluster" --version | grep -F '(client only)'
  ln -f "$target/debug/cluster" "$target/debug/cluster-client"
}

# Builds the binary with only the features of `deploy/demo`, as `cluster-demo`.
build_demo() {
  cargo build --quiet --workspace --no-default-features --features cluster/daemon --bin cluster --example commit
  "$target/debug/cluster" --version | grep -F '(demo)'
  ln -f "$target/debug/cluster" "$target/debug/cluster-demo"
}

# Builds the tests and lists their binaries. The test phases use this list instead of calling cargo,
# which would block on the target directory's lock while the simulators compile.
build() {
  # Every build selects the whole workspace, because another selection has other features and shares nothing.
  cargo build --quiet --workspace --all-targets
  cargo metadata --quiet --format-version 1 >"$work/cargo.json"
  cargo nextest list --cargo-quiet --workspace --lib --bins --tests --list-type binaries-only --message-format json >"$work/binaries.json"
}

run_tests() { # a profile of nextest, its arguments
  local status=0 report=target/nextest/$1/junit.xml
  rm -f "$report"
  CLUSTER_BIN=$target/debug/cluster cargo nextest run --cargo-metadata "$work/cargo.json" --binaries-metadata "$work/binaries.json" \
    --profile "$@" 2>&1 | tee -a "$log" || status=$?
  [ ! -e "$report" ] || record_skipped_tests "$report"
  return $status
}

crates() {
  say "Unit, property and conformance tests"
  run_tests default -E 'not binary(hosts)'
  python3 -B -m unittest discover --start-directory tests/benchmarks
}

# The simulators use virtual time, so they can run in the background on the CPU time that the other
# phases leave unused. They need an optimized build of their own, for which Clippy is not needed.
start_sims() {
  env -u RUSTC_WORKSPACE_WRAPPER setsid chrt --idle 0 sh -c '
    # With automatic process grouping, the priority of a session outweighs that of its processes.
    [ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup
    exec cargo nextest run --cargo-quiet --workspace --config tests/optimised.toml --profile sims \
      --features cluster-sim/bugs,cluster-sim-raft/bugs,cluster-sim-standby/bugs,cluster-sim-releases/bugs --test seeds' >"$work/sims" 2>&1 </dev/null &
  background_pid=$!
}

sims() {
  say "Simulations: many seeds, and planted bugs"
  local status=0
  wait "$background_pid" || status=$?
  background_pid=''
  tee -a "$log" <"$work/sims"
  return $status
}

kernel() {
  say "The runtime and the builder on Debian 12's kernel with cgroup v2"
  local paths binaries
  paths=$(jq -r '."rust-binaries"[] | select(."package-id" | test("/node/(runtime|build)#")) | ."binary-path"' "$work/binaries.json")
  mapfile -t binaries <<<"$paths"
  tests/servers/kernel "$target/debug/cluster-shim" "${binaries[@]}" 2>&1 | tee -a "$log"
}

guest() {
  say "The lab and the README's commands on a stock Debian 12 server, which has only cgroup v2"
  CLUSTER_BIN=$target/debug/cluster tests/servers/lab "$(hosts_binary)" walk::a_stack_is_deployed_scaled_and_limited 2>&1 | tee -a "$log"
}

hosts_binary() { jq -r '."rust-binaries"[] | select(."binary-name" == "hosts") | ."binary-path"' "$work/binaries.json"; }

# Prints a nextest filter for the multi-host tests of the gate.
feature_filter() {
  awk '!/^#/ && NF { printf "%stest(=%s)", separator, $2; separator = " | " }' tests/tiers/features.txt
}

run_hosts() { # a filter
  if ! docker compose version >/dev/null 2>&1; then
    local -x DOCKER_CONFIG=$target/tools/compose
    tests/compose-plugin "$DOCKER_CONFIG"
  fi
  tests/backups/tools >/dev/null
  tests/typescript --install
  local -x CLUSTER_LAB_IMAGE=$work/web.tar
  deploy/images/web "$CLUSTER_LAB_IMAGE"
  run_tests hosts -E "binary(hosts) & ($1)"
}

features() {
  say "Each feature with real daemons and containers on several hosts"
  run_hosts "$(feature_filter)"
}

robustness() {
  say "A few short sequences of random commands and faults, with real daemons"
  tests/backups/tools >/dev/null
  CLUSTER_BIN=$target/debug/cluster unshare --mount "$target/debug/robustness" --seed 1 --seeds 3 --steps 8 --shrink 0 2>&1 | tee -a "$log"
}

# This test needs the last release, so it belongs to the phase `mixed`.
upgrade_filter='test(the_last_release_is_upgraded)'

hosts() {
  say "The other tests on several hosts"
  local -x CLUSTER_DEMO_BIN=$target/debug/cluster-demo
  if selected features; then run_hosts "not ($(feature_filter) | $upgrade_filter)"; else run_hosts "not $upgrade_filter"; fi
}

mixed() {
  say "An upgrade from the last release under traffic, and one with volumes and backups"
  local previous
  previous=${CLUSTER_PREVIOUS_BIN:-$(tests/last-release)}
  CLUSTER_PREVIOUS_BIN=$previous run_hosts "$upgrade_filter"
  CLUSTER_BIN=$target/debug/cluster tests/backups/upgrade "$previous"
}

applications() {
  say "Real applications through a redeploy, crashes and power losses"
  CLUSTER_BIN=$target/debug/cluster tests/applications/run
}
