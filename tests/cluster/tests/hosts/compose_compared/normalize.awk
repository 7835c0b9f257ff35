# Replaces the values that differ between any two runs with the names of their owners. The first two files
# hold the declarations of the host and the probes, and the others hold facts. The variable `step` names the step.

FILENAME ~ /owners$/ {
  # A gateway counts as an address of the host.
  if ($1 == "gateway") owner[$2] = "host"
  if ($1 == "address") { owner[$2] = $3; instance[$2] = $4; latest[$3] = $4 }
  # Only a generated host name is replaced: Docker's container ID, or the cluster's container name.
  if ($1 == "hostname" && ($3 == "host" || $2 ~ /^[0-9a-f]{12}$/ || $2 ~ /^shop-[a-z0-9-]+-[0-9]+$/)) hostname[$2] = $3
  next
}

# The project fixes the subnets 172.29.N.0/24 and the addresses that end in .53. All others are allocated.
function name_address(address,    subnet, name) {
  if (address ~ /^(0|127|192\.0\.2)\./ || address ~ /^172\.29\.[0-9]+\.(0|53)$/) return address
  subnet = address ~ /^172\.29\./ ? address : ""
  sub(/[0-9]+$/, "", subnet)
  # In a subnet that is larger than /24, the virtual address of a service can end in .0 too.
  if (!(address in owner)) return subnet (address ~ /\.0$/ && $0 !~ /resolve / ? "<subnet>" : "<no container>")
  name = owner[address]
  # The replicas of `pool` report under one name, and are never replaced.
  if (address in instance && name != "pool" && instance[address] != latest[name]) name = "former " name
  return subnet "<" name ">"
}

function name_addresses(text,    done, address) {
  while (match(text, /[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+/)) {
    done = done substr(text, 1, RSTART - 1)
    address = substr(text, RSTART, RLENGTH)
    text = substr(text, RSTART + RLENGTH)
    done = done name_address(address)
  }
  return done text
}

function name_hosts(text,    done, word) {
  while (match(text, /[a-z0-9-]+/)) {
    word = substr(text, RSTART, RLENGTH)
    done = done substr(text, 1, RSTART - 1) (word in hostname ? "<host name of " hostname[word] ">" : word)
    text = substr(text, RSTART + RLENGTH)
  }
  return done text
}

# Docker itself has changed these since version 20.10, so either value is correct.
/^mount \/(proc\/interrupts|sys\/devices\/(virtual\/powercap|system\/cpu\/.*\/thermal_throttle)) / { next }
/^sysctl net\.ipv6\.conf\.(all|lo)\.disable_ipv6 / { next }
/^mount \/sys\/fs\/cgroup\// && FILENAME ~ /agent$/ { sub(/ r[ow],/, " ") } # A read-only bind mount is now recursive.
/^status Cap/ { $4 = substr($4, 8) } # Docker 20.10 does not know the newest capabilities.

# With cgroup v1, this mount only holds the mount points of the hierarchies, which are compared.
/^mount \/sys\/fs\/cgroup = tmpfs/ { next }

{
  service = FILENAME
  sub(/.*\//, "", service)
  line = $0 ~ /^sysctl / ? $0 : name_addresses($0)
  # The size of an allocated subnet is a setting of the engine.
  if (line ~ /^prefix of </ && line !~ / 32$/) sub(/[0-9]+$/, "that of a subnet", line)
  sub(/ <subnet>\/[0-9]+/, " <subnet>", line)
  if (line ~ /^(hostname|\/etc\/host|variable HOSTNAME)/) line = name_hosts(line)
  print step, service ":", line
}
