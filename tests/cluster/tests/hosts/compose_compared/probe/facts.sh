# shellcheck shell=sh
# Functions that record what a program can observe in a container, as lines of `KEY = VALUE`.

read -r instance </proc/sys/kernel/random/uuid
facts=/out/facts/$PROBE

fact() { printf '%s = %s\n' "$1" "$2" >>"$facts"; }
event() { echo "$PROBE $1" >>/out/events; }
finished() { : >"/out/finished/$PROBE"; }

# Joins the lines of the input.
joined() { awk '{ $1 = $1; printf "%s%s", (NR > 1 ? ", " : ""), $0 }'; }
outcome() { if "$@" >/dev/null 2>&1 3<&-; then echo works; else echo fails; fi; }
addresses() { ip -o -4 address | awk '$2 != "lo" { print $4 }'; }

# Prints whose namespace of a kind this process is in.
namespace() {
  link=$(readlink "/proc/self/ns/$1")
  for owner in host ${PROBE_PEER:-}; do
    if grep -qxF "$link" "/out/namespaces/$owner"; then echo "$owner" && return; fi
  done
  echo own
}

# Declares the addresses and the host name of this container, so that normalize.awk can name their owner.
register() {
  for kind in /proc/self/ns/*; do readlink "$kind"; done >"/out/namespaces/$PROBE"
  [ "$(namespace net)" = own ] || return 0
  for address in $(addresses); do echo "address ${address%/*} $PROBE $instance" >>/out/owners; done
  for address in $(ip -4 route | awk '$2 == "via" { print $3 }'); do echo "gateway $address" >>/out/owners; done
  echo "hostname $(hostname) $PROBE $instance" >>/out/owners
}

identity() {
  awk -F ':[ \t]*' '/^(Umask|Uid|Gid|Groups|Cap...|NoNewPrivs|Seccomp|Cpus_allowed_list):/ { gsub(/[ \t]+/, " ", $2); sub(/ $/, "", $2); print "status", $1, "=", $2 }' \
    "/proc/$$/status" >>"$facts"
  tr '\0' '\n' <"/proc/$$/environ" | sed 's/^/variable /; s/=/ = /' >>"$facts"
  fact 'working directory' "$(stat -c '%n %a %u:%g' "$(pwd -P)")"
}

process() {
  identity
  case $$:$PPID in
    1:*) fact 'process 1' 'the program' ;;
    *:1) fact 'process 1' "the program's parent" ;;
    *) fact 'process 1' 'unrelated' ;;
  esac
  read -r _ _ _ _ group session terminal _ <"/proc/$$/stat"
  fact 'leads its process group' $((group == $$))
  fact 'leads its session' $((session == $$))
  fact 'has a controlling terminal' $((terminal != 0))
  # Docker inherits an ignored signal that glibc reserves from the test's process, so only signals 1 to 28 are recorded.
  fact 'ignored signals' "$(awk '/^SigIgn/ { print substr($2, 10) }' "/proc/$$/status")"
  for kind in cgroup ipc net pid user uts; do fact "namespace $kind" "$(namespace $kind)"; done
  if [ "$(namespace pid)" != host ]; then
    fact 'processes of other services' "$(cat /proc/[0-9]*/environ 2>/dev/null | tr '\0' '\n' | grep '^PROBE=' | grep -vxF "PROBE=$PROBE" | sort -u | joined)"
  fi
  for number in 0 1 2; do fact "descriptor $number" "$(stat -L -c '%F' "/proc/$$/fd/$number")"; done
  fact 'reopening the standard output' "$(outcome sh -c ": >>/proc/$$/fd/1")"
  fact 'inherited descriptors' "$(sh -c 'cd /proc/self/fd && echo *' 3<&-)"
  fact 'creating a user namespace' "$(outcome unshare -U true)"
  fact 'raw sockets' "$(outcome ping -c 1 -W 1 127.0.0.1)"
}

# Records the resource limits. The cgroup files are those of both version 1 and version 2.
limits() {
  awk 'NR > 1 { name = substr($0, 5, 21); sub(/ +$/, "", name); $0 = substr($0, 27); print "rlimit", name, "=", $1, $2 }' "/proc/$$/limits" >>"$facts"
  fact oom_score_adj "$(cat "/proc/$$/oom_score_adj")"
  fact 'cgroup is below compared' "$(outcome grep -q /compared/ /proc/self/cgroup)"
  [ "$(namespace cgroup)" = own ] || return 0
  for name in cpu.shares cpu.cfs_quota_us cpu.cfs_period_us cpu.weight cpu.max cpuset.cpus pids.max memory.limit_in_bytes \
    memory.soft_limit_in_bytes memory.memsw.limit_in_bytes memory.swappiness memory.oom_control memory.max memory.low memory.swap.max \
    blkio.throttle.read_bps_device io.max; do
    for file in "/sys/fs/cgroup/$name" "/sys/fs/cgroup/${name%%.*}/$name"; do
      if [ -e "$file" ]; then read -r value <"$file"; fact "cgroup $name" "$value"; fi
    done
  done
  if [ -e /sys/fs/cgroup/devices/devices.list ]; then
    awk '{ print "cgroup device", $1, $2, "=", $3 }' /sys/fs/cgroup/devices/devices.list >>"$facts"
  fi
}

# Records the sysctls that belong to a namespace, except counters, random keys and those of other interfaces than the first.
sysctls() {
  sysctl -a 2>/dev/null | grep -E '^(net\.|fs\.mqueue\.|kernel\.(shm|msg|sem|domainname))' |
    grep -vE '^net\.[^.]*\.(conf|neigh)\.eth[1-9]|_count =|_key =|stable_secret' | sed 's/^/sysctl /; s/\t/ /g' >>"$facts"
}

# Records the topmost mount at each path. Only the options of file systems in memory do not depend on the host.
mounts() {
  awk '{ for (dash = 7; $dash != "-"; dash++);
         type = $(dash + 1); options = type ~ /^(tmpfs|devpts|mqueue|proc)$/ ? " " $(dash + 3) : ""
         if (type !~ /^(tmpfs|devtmpfs|devpts|mqueue|proc|sysfs|cgroup2?)$/) type = "disk"
         top[$5] = $4 ~ /\/null$/ ? "masked" : type " " $6 options ($7 ~ /^shared/ ? " shared" : "") }
       END { for (path in top) print "mount", path, "=", top[path] }' /proc/self/mountinfo >>"$facts"
}

files() {
  stat -c 'file %n = %F %a %u:%g' / /.[a-z]* /etc/hosts /etc/hostname /etc/resolv.conf /etc/mtab /run/* /tmp /dev /mnt/* 2>/dev/null |
    sed 's/regular empty file/regular file/' >>"$facts"
  stat -c 'device %n = %F %a %u:%g %t:%T' /dev/* >>"$facts"
  for file in /etc/hosts /etc/hostname /etc/resolv.conf; do fact "writing $file" "$(outcome sh -c ": >>$file")"; done
}

# Records the mode, the owner and the content of files, and of the files in directories.
content() {
  find "$@" 2>/dev/null | while read -r path; do
    fact "content $path" "$(stat -c '%a %u:%g' "$path") $(if [ -f "$path" ]; then joined <"$path"; fi)"
  done
}

# Records only the content, for files that are copies of those in the project's directory.
text() {
  find "$@" -type f 2>/dev/null | while read -r path; do fact "text $path" "$(joined <"$path")"; done
}

# Records how many containers have written to each directory before this one.
persistence() {
  for directory; do
    fact "earlier writers of $directory" "$(grep -c . "$directory/writers" 2>/dev/null)"
    echo "$instance" >>"$directory/writers"
  done
}

host_name() {
  fact hostname "$(hostname)"
  for flag in -s -d -f -i; do fact "hostname $flag" "$(/usr/local/bin/hostname $flag 2>/dev/null | tr ' ' '\n' | sort | joined)"; done
  fact /etc/hostname "$(joined </etc/hostname)"
  sed 's/#.*//' /etc/hosts | awk 'NF { address = $1; $1 = ""; print "/etc/hosts", address, "=" $0 }' >>"$facts"
  sed 's/#.*//' /etc/resolv.conf | awk '$1 == "options" { for (word = 2; word <= NF; word++) print "/etc/resolv.conf option", $word, "= set"; next }
    NF { key = $1; $1 = ""; print "/etc/resolv.conf", key, "=" $0 }' >>"$facts"
}

network() {
  [ "$(namespace net)" != host ] || return 0
  fact interfaces "$(ip -o link | awk '/[<,]UP[,>]/ { sub(/[@:].*/, "", $2); print $2 }' | sort | joined)"
  fact MTU "$(cat /sys/class/net/eth0/mtu 2>/dev/null)"
  for address in $(addresses); do fact "prefix of ${address%/*}" "${address#*/}"; done
  fact 'default route' "$(ip -4 route | awk '$1 == "default" { print $2, $3 }')"
  ip -4 route | awk '$1 != "default" { print "route", $1, "=", ($2 == "via" ? "via " $3 : "on link") }' >>"$facts"
}

mac_address() { fact 'MAC address' "$(cat /sys/class/net/eth0/address)"; }

address_of() { awk -v name="$1" '$1 == "address" && $3 == name { if ($4 != last) first = $2; last = $4 } END { print first }' /out/owners; }
lookup() { /usr/local/bin/getent ahostsv4 "$1" | awk '$2 == "STREAM" { print $1 }'; }

# Resolves names as most programs do, through the C library.
resolve() {
  for name; do fact "resolve $name" "$(lookup "$name" | sort | joined)"; done
}

resolve_hostname_of() {
  for name; do
    fact "resolve the host name of $name" "$(lookup "$(awk -v name="$name" '$1 == "hostname" && $3 == name { last = $2 } END { print last }' /out/owners)" | sort | joined)"
  done
}

# Prints the records that Docker's name server address returns over UDP, or the error.
ask_udp() {
  nslookup "$@" 127.0.0.11 2>&1 | awk 'NR > 2 && /^Address|name =|find/ { print $NF } /timed out|refused/ { print "no reply"; exit }' | joined
}

# Queries Docker's name server address directly. Over TCP, the last record of the reply is decoded.
query() {
  for name; do
    fact "UDP A $name" "$(ask_udp -type=a "$name.")"
    fact "UDP AAAA $name" "$(ask_udp -type=aaaa "$name.")"
    reply=$({
      printf '%b' "\\0000\\0$(printf %03o $((${#name} + 18)))" '\0000\0001\0001\0000\0000\0001\0000\0000\0000\0000\0000\0000'
      for label in $(echo "$name" | tr . ' '); do printf '%b%s' "\\0$(printf %03o ${#label})" "$label"; done
      printf '\000\000\001\000\001'
    } | nc -w 5 127.0.0.11 53 2>/dev/null | od -An -v -tu1 | tr '\n' ' ')
    fact "TCP A $name" "$(echo "$reply" | awk 'NF { print "code", $6 % 16, ($10 ? $(NF - 3) "." $(NF - 2) "." $(NF - 1) "." $NF : "empty") }')"
    fact "TTL $name" "$(echo "$reply" | awk '$10 { print $(NF - 7) * 256 + $(NF - 6) }')"
  done
}

# Looks up the address that each name resolves to.
reverse() {
  for name; do fact "reverse $name" "$(ask_udp "$(lookup "$name" | head -n 1)")"; done
}

request_to() { printf 'GET /cgi-bin/reply HTTP/1.0\r\n\r\n' | nc -w 3 "$1" "${2:-80}" 2>/dev/null | grep ^reached; }

connect() {
  for name; do fact "connect to $name" "$(request_to "$(lookup "$name" | head -n 1)")"; done
}

connect_through_host() { fact 'connect to the published port of host.docker.internal' "$(request_to "$(lookup host.docker.internal)" 8080 | cut -d ' ' -f 1,2)"; }

# Connects to a service without its name, which does not resolve across networks.
connect_by_address() { fact "connect to the address of $1" "$(request_to "$(address_of "$1")")"; }

# Records whether a service answers pings, and whether its address is in one of this container's subnets.
neighbor() {
  target=$(lookup "$1" | head -n 1) shared=no
  fact "ping $1" "$(outcome ping -c 1 -W 3 "$target")"
  for address in $(addresses); do
    if [ "$(ipcalc -n "$address")" = "$(ipcalc -n "$target/${address#*/}" 2>&1)" ]; then shared=yes; fi
  done
  fact "shares a subnet with $1" $shared
}

egress() { fact 'ping outside the host' "$(outcome ping -c 1 -W 3 "$1")"; }

# Records the last event of another service, which shows the order of starts and stops.
state_of() { fact "state of $1" "$(grep "^$1 " /out/events | tail -n 1)"; }

# The health check passes while /out/healthy exists. It counts its failures, and records its own context once.
health() {
  if mkdir /out/checked 2>/dev/null; then identity; fi
  [ -e /out/healthy ] || { echo >>/out/failed-checks; return 1; }
}

everything() { process; limits; mounts; files; host_name; network; }
