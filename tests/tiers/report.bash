# Times the phases of tests/run, and prints the summary at its end.
# shellcheck shell=bash

# The running phase, its start time, and the table rows of the finished phases.
current='' started=0 durations=''
# The process group of a phase that runs in the background.
background_pid=''

say() { printf '\n== %s\n' "$*"; }
skip() { echo "skipped: $*" | tee -a "$work/skipped"; }
duration_row() { printf '%-12s %3d min %02d s%s\n' "$1" $(($2 / 60)) $(($2 % 60)) "${3:-}"; }

begin_report() {
  work=$(mktemp -d)
  log=$work/log
  touch "$log" "$work/skipped"
  trap summary EXIT
}

end_phase() { # a note for the table
  durations+=$(duration_row "$current" $((SECONDS - started)) "$1")$'\n'
  printf '== %s took %d s%s\n' "$current" $((SECONDS - started)) "$1"
  current=''
}

phase() { # a function, its arguments
  current=$1 started=$SECONDS
  "$@"
  end_phase ''
}

# A test that cannot run on this machine prints a line `skipped: REASON` and returns. nextest counts
# it as passed, so its output is searched.
record_skipped_tests() { # a JUnit file
  awk -F'"' '/<testcase name=/ { test = $2 }
             match($0, /(^|<system-err>)skipped: [^<]*/) { reason = $0; sub(/.*skipped: /, "", reason); print "skipped: " test ": " reason }' \
    "$1" | tee -a "$work/skipped" >>"$work/counted-as-passed"
}

summary() {
  [ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true
  [ -z "$current" ] || end_phase ' (failed)'
  printf '\n%s' "$durations"
  duration_row total "$SECONDS"
  echo
  cat "$work/skipped"
  touch "$work/counted-as-passed"
  awk -v skipped="$(wc -l <"$work/skipped")" -v miscounted="$(wc -l <"$work/counted-as-passed")" '
    /^ *Summary \[/ {
      for (word = 2; word <= NF; word++) { if ($word ~ /^passed/) passed += $(word - 1); if ($word ~ /^(failed|timed)/) failed += $(word - 1) }
    }
    END { printf "%d passed, %d failed, %d skipped\n", passed - miscounted, failed, skipped }' "$log"
  rm -rf "$work"
}
