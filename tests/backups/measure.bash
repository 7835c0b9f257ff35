# Measures a command on the host `w1`: its time, the peak memory of its backup process, and its requests to the host `s3`.
# shellcheck shell=bash disable=SC2154

# Starts to count the packets that begin with GET, PUT, HEAD, POST or DELETE.
count_requests() {
  deploy/lab exec "$lab" s3 nft -f - <<END
table ip requests
delete table ip requests
table ip requests {
  chain input {
    type filter hook input priority 0
    tcp dport 9000 @ih,0,32 { 0x47455420, 0x50555420, 0x48454144, 0x504f5354, 0x44454c45 } counter
  }
}
END
}

requests() { deploy/lab exec "$lab" s3 nft list table ip requests | sed -n 's/.*counter packets \([0-9]*\).*/\1/p'; }

# Prints the peak memory of the backup processes on w1, in kB, ten times a second.
watch_memory() {
  local children child
  children=/proc/$(deploy/lab pid "$lab" w1)/root/proc
  while sleep 0.1; do
    for child in "$children"/[0-9]*; do
      if read -r -d '' _ 2>/dev/null <"$child/cmdline"; then mapfile -d '' words <"$child/cmdline" 2>/dev/null || true; fi
      if [[ ${words[*]:-} =~ backup-process|^restic ]]; then sed -n 's/^VmHWM:\s*\([0-9]*\).*/\1/p' "$child/status" 2>/dev/null || true; fi
    done
  done
}

measure() { # a step, a program, a command on w1
  local start watcher seconds
  sync
  count_requests
  echo 3 >/proc/sys/vm/drop_caches
  watch_memory >"$lab/memory" 2>/dev/null &
  watcher=$! start=$EPOCHREALTIME
  deploy/lab exec "$lab" w1 sh -ec "$3" >"$lab/output" 2>&1 || { kill "$watcher"; fail "$(cat "$lab/output")"; }
  seconds=$(seconds_since "$start")
  kill "$watcher"
  echo "$1 $2 $seconds $(($(sort -n "$lab/memory" | tail -n 1) / 1000)) $(requests)" | tee -a "$lab/results"
}
