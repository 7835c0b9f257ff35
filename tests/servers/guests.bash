# shellcheck shell=bash
# Functions for scenarios on whole Debian servers. A scenario sources this file and calls `start_network`,
# then `start_guest` for each guest. Everything is removed when the scenario exits.
#
# The guests run under software emulation, and each needs a whole core. They are in a network namespace
# without a route out. The namespace itself plays the user's machine, the guests' router and their DNS
# server (all 10.0.0.254), and an external web server (`world.test`, 192.0.2.80). Guest N (1 to 4) is
# `vmN` at 10.0.0.N.

# shellcheck source=tests/servers/debian.bash
. "$(dirname "${BASH_SOURCE[0]}")/debian.bash"

# The binary under test. Use a release build, because emulation is slow.
binary=${CLUSTER_BIN:-$project/target/release/cluster}
# The directory for disks, consoles and the user's home. Setting CLUSTER_VM_DIR lets another shell use
# the guests of a running scenario. With CLUSTER_VM_PAUSE=1 a scenario that fails waits for that.
run=${CLUSTER_VM_DIR:-$(mktemp -d -t cluster-vm.XXXXXX)}
namespace=${run##*/}
qemu_options=()

step() { printf '[%4d s] %s\n' "$SECONDS" "$*"; }

# on_client COMMAND...: runs a command on the user's machine.
on_client() {
  ip netns exec "$namespace" env -i PATH="$run/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$run/home" \
    CLUSTER_HOST="${manager:-ssh://root@10.0.0.1}" timeout "${timeout:-600}" "$@"
}

# cluster ARGUMENT...: runs the binary under test on the user's machine.
cluster() { on_client "$binary" "$@"; }

# on N COMMAND: runs a shell command as root on a guest.
on() { on_client ssh "root@10.0.0.$1" "${@:2}"; }

# within SECONDS COMMAND...: repeats a command until it succeeds, and ends the scenario if it does not.
within() {
  local deadline=$((SECONDS + $1)) output
  until output=$("${@:2}" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || die "\`${*:2}\` still fails after $1 s: $output"
    sleep 2
  done
}

# expect DESCRIPTION EXPECTED ACTUAL
expect() {
  [ "$2" = "$3" ] || die "$1: expected \`$2\`, got \`$3\`"
  step "ok: $1"
}

configure_ssh() {
  mkdir -p "$run"/{bin,home}
  cat >"$run/ssh_config" <<CONFIG
IdentityFile $run/key-%h
IdentitiesOnly yes
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
LogLevel ERROR
KexAlgorithms curve25519-sha256
ConnectTimeout 30
ServerAliveInterval 15
ControlMaster auto
ControlPath $run/ssh-%r-%h
ControlPersist 300
CONFIG
  printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/ssh_config "$@"\n' "$run" >"$run/bin/ssh"
  chmod +x "$run/bin/ssh"
}

start_network() {
  need qemu-system-x86_64:qemu-system-x86 dnsmasq:dnsmasq-base busybox:busybox-static ip:iproute2 ssh:openssh-client curl:curl
  # Installing the emulator removes a qemu-img of another version.
  need qemu-img:qemu-utils
  [ -x "$binary" ] || die "$binary does not exist: build it, or set CLUSTER_BIN"
  trap clean_up EXIT
  configure_ssh
  ip netns add "$namespace"
  ip -n "$namespace" -batch - <<COMMANDS
link set lo up
address add 192.0.2.80/32 dev lo
link add switch type bridge
link set switch up
address add 10.0.0.254/24 dev switch
COMMANDS
  mkdir -p "$run/world"
  echo world >"$run/world/index.html"
  on_client busybox httpd -p 192.0.2.80:80 -h "$run/world"
  on_client dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --host-record=world.test,192.0.2.80 --pid-file=
}

# start_guest N 12|13 [amd64|arm64]: boots a guest from a fresh disk and waits for ssh. It uses AppArmor,
# or enforces SELinux if `security` is `selinux`.
start_guest() {
  local image
  image=$("$servers/image" "${@:2}")
  ln -s "$image/key" "$run/key-10.0.0.$1"
  qemu-img create -q -f qcow2 -F raw -b "$image/disk.raw" "$run/vm$1.qcow2"
  ip -n "$namespace" tuntap add "tap$1" mode tap
  ip -n "$namespace" link set "tap$1" master switch up
  boot_guest "$@"
}

# boot_guest N 12|13 [amd64|arm64]: boots a guest from the disk that it has, and waits for ssh. A scenario that
# cuts the power must set `disk_cache` to `writeback`, or the emulator loses flushed data too. The array
# `qemu_options` has further options for the emulator.
boot_guest() {
  local image qemu=(qemu-system-x86_64) console=ttyS0
  image=$("$servers/image" "${@:2}")
  if [ "${3:-}" = arm64 ]; then
    need qemu-system-aarch64:qemu-system-arm
    # This is the CPU of Graviton 2 and Ampere Altra. It also runs 32-bit programs.
    qemu=(qemu-system-aarch64 -machine virt -cpu neoverse-n1) console=ttyAMA0
  fi
  on_client "${qemu[@]}" -name "vm$1" -accel tcg,tb-size=512 -m 2048 -nodefaults -display none \
    -kernel "$image/vmlinuz" -initrd "$image/initrd" \
    -append "root=/dev/vda rw console=$console net.ifnames=0 mitigations=off cryptomgr.notests no_timer_check systemd.hostname=vm$1 \
systemd.default_device_timeout_sec=600 ${security:+security=$security enforcing=1}" \
    -drive "file=$run/vm$1.qcow2,if=virtio,cache=${disk_cache:-unsafe}" -device virtio-rng-pci \
    -netdev "tap,id=net,ifname=tap$1,script=no,downscript=no" -device "virtio-net-pci,netdev=net,romfile=,mac=52:54:00:00:00:0$1" \
    "${qemu_options[@]}" -serial "file:$run/vm$1.console" -pidfile "$run/vm$1.pid" -daemonize
  timeout=60 within 900 on "$1" true
}

# reboot_guest N: reboots a guest and waits for ssh.
reboot_guest() {
  local boot
  boot=$(on "$1" cat /proc/sys/kernel/random/boot_id)
  # The connection may close before the command returns.
  on "$1" systemctl reboot || true
  timeout=60 within 900 on "$1" "! grep -q $boot /proc/sys/kernel/random/boot_id"
}

clean_up() {
  local status=$? console
  if [ "$status" != 0 ]; then
    for console in "$run"/vm?.console; do tail --verbose --lines=20 "$console" >&2 || true; done
    if [ -n "${CLUSTER_VM_PAUSE:-}" ]; then
      echo "The guests keep running until you remove $run/paused. To use them, source guests.bash with CLUSTER_VM_DIR=$run." >&2
      touch "$run/paused"
      while [ -e "$run/paused" ]; do sleep 1; done
    fi
  fi
  # Only this scenario has started processes in its namespace.
  ip netns pids "$namespace" | xargs --no-run-if-empty kill -KILL || true
  ip netns delete "$namespace" || true
  rm -rf "$run"
}
