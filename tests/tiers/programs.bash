# The tier `long`, which runs the programs that tests/tiers/programs.txt assigns to it.
# shellcheck shell=bash disable=SC2154,SC2034

# Prints `NAME PROGRAM ARGUMENTS` for each run whose name is NAME or starts with `NAME/`.
long_runs() { # a name, or nothing for all
  awk -v wanted="${1:-}" '$1 == "long" {
    name = $2; sub(/^(tests|deploy)\//, "", name); sub(/\/(run|scenarios)(\/|$)/, "/", name); sub(/\/$/, "", name)
    if (wanted == "" || name == wanted || index(name, wanted "/") == 1) { $1 = name; print }
  }' tests/tiers/programs.txt
}

build_dist() {
  say "The binary that packages contain"
  env -u RUSTC_WORKSPACE_WRAPPER deploy/build --train
}

# Prints what a run lacks on this machine, if anything.
missing_input() { # its name, its arguments
  local sysroot
  sysroot=$(rustc --print sysroot)/lib/rustlib
  case $1 in
    docker/compose) [ -n "${COMPOSE_CORPUS:-}" ] || echo "COMPOSE_CORPUS, a directory of Compose projects" ;;
    macos) [ -d "$sysroot/aarch64-apple-darwin" ] || echo "the Rust target aarch64-apple-darwin" ;;
    servers/arm64) [ -n "${CLUSTER_ARM64_BIN:-}" ] || [ -d "$sysroot/aarch64-unknown-linux-gnu" ] || echo "the Rust target aarch64-unknown-linux-gnu" ;;
    *) [[ $2 != *'<'* ]] || echo "the argument $2" ;;
  esac
}

# Runs one program, and adds its result to the summary. A failure does not end the tier.
run_program() { # the program, its arguments
  current=$* started=$SECONDS
  say "$*"
  if env -u RUSTC_WORKSPACE_WRAPPER "$@" </dev/null; then
    echo 'Summary [] 1 passed' >>"$log"
    end_phase ''
  else
    echo 'Summary [] 1 failed' >>"$log"
    has_failed=1
    end_phase ' (failed)'
  fi
}

run_long() { # a name, arguments that replace those in the list
  if [ "${1:-}" = --list ]; then long_runs | column -t -l 2; return; fi
  local runs run name program arguments missing
  mapfile -t runs < <(long_runs "${1:-}")
  [ ${#runs[@]} -gt 0 ] || { echo "tests/run: no long run is named $1; list them with: tests/run long --list" >&2; exit 2; }
  if [ $# -gt 1 ] && [ "$(printf '%s\n' "${runs[@]}" | cut -d' ' -f1 | sort -u)" != "$1" ]; then
    echo "tests/run: $1 names several programs, so it takes no arguments; list them with: tests/run long --list" >&2
    exit 2
  fi
  begin_report
  phase setup
  if [ -z "${CLUSTER_BIN:-}" ] && [[ ! ${1:-} =~ ^(dependencies|fuzz|macos|advisories)$ ]]; then phase build_dist; fi
  export CLUSTER_BIN=${CLUSTER_BIN:-$target/dist/cluster}
  has_failed=0
  for run in "${runs[@]}"; do
    read -r name program arguments <<<"$run"
    if [ $# -gt 1 ]; then run_program "$program" "${@:2}"; break; fi
    missing=$(missing_input "$name" "$arguments")
    if [ -n "$missing" ]; then skip "$name needs $missing"; continue; fi
    if [ "$name" = servers/arm64 ] && [ -z "${CLUSTER_ARM64_BIN:-}" ]; then run_program deploy/package --arm64; fi
    read -ra arguments <<<"$arguments"
    run_program "$program" "${arguments[@]/#CLUSTER_BIN/$CLUSTER_BIN}"
  done
  return $has_failed
}
