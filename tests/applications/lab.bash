# shellcheck shell=bash
# Three managers and a client in the directory $lab, with the project in $lab/project.

: "${lab:?}" "${binary:?}"
hosts=(h1 h2 h3)

on() { # host, command...
  timeout --foreground 900 deploy/lab exec "$lab" "$@" </dev/null
}

# Runs `cluster` in the project's directory. `via` selects the host.
cluster() { on "${via:-h1}" env --chdir "$lab/project" "$binary" "$@"; }

# Runs a command in a service's container.
inside() { cluster exec "$@"; }

# Sends a request from the client to a published port. `via` selects the host.
http() { # port, path, curl's options...
  local address
  address=$(deploy/lab address "$lab" "${via:-h1}")
  on client curl --silent --show-error --fail --noproxy '*' --max-time 60 --connect-to "::$address" "${@:3}" "http://apps.test:$1$2"
}

# Repeats a command until it succeeds, and prints the output of the last attempt.
eventually() {
  local deadline=$((SECONDS + 180)) output
  until output=$("$@" 2>&1); do
    [ $SECONDS -lt $deadline ] || { echo "$output"; return 1; }
    sleep 3
  done
  echo "$output"
}

start_daemon() { # host
  # Mount propagation needs shared mounts, which systemd sets up on a real host.
  on "$1" mount --make-rshared /
  deploy/lab exec "$lab" "$1" "$binary" daemon </dev/null >>"$lab/$1.log" 2>&1 &
  disown
  via=$1 eventually cluster status
}

create_cluster() {
  local host token
  deploy/lab up "$lab" "${hosts[@]}" client || return
  for host in "${hosts[@]}"; do start_daemon "$host" || return; done
  cluster init && token=$(cluster join-token manager --quiet) || return
  for host in "${hosts[@]:1}"; do
    via=$host cluster join --token "$token" "$(deploy/lab address "$lab" h1):4740" || return
  done
}

build_images() { # archive of the base image
  local directory
  cluster image import "$1" || return
  for directory in "$PWD"/tests/applications/images/*; do
    cluster image build --tag "applications/${directory##*/}" "$directory" || return
  done
}

# Prints the ID, name and host of each running container.
containers() {
  cluster ps --no-trunc --format json | jq -r 'select(.CurrentState | startswith("Running")) | "\(.ID) \(.Name) \(.Node)"'
}

# Sends SIGKILL to the main process of every running container.
kill_containers() {
  local host id
  local -A pids
  for host in "${hosts[@]}"; do
    for id in $(containers | awk -v host="$host" '$3 == host { print $1 }'); do
      pids[$host]+=" $(on "$host" curl --silent --fail --unix-socket /run/cluster/docker.sock "http://localhost/tasks/$id" |
        jq --exit-status '.Status.ContainerStatus.PID | select(. > 1)')" || return
    done
  done
  for host in "${hosts[@]}"; do on "$host" sh -c "kill -9 ${pids[$host]}" || return; done
}

node_is() { # host, status
  cluster node ls --format '{{.Hostname}} {{.Status}}' | grep -x "$1 $2"
}

# Cuts a host's power, and boots the host again once the other hosts consider it down.
power_cycle() { # host
  local witness=h1
  [ "$1" != h1 ] || witness=h2
  deploy/lab kill "$lab" "$1" &&
    via=$witness eventually node_is "$1" Down &&
    deploy/lab boot "$lab" "$1" &&
    start_daemon "$1" &&
    eventually node_is "$1" Ready
}
