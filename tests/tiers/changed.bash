# The tier `changed`, which checks only what a change can affect. It builds with the settings of the
# gate, so each reuses what the other has compiled.
# shellcheck shell=bash disable=SC2154

# Prints the files that differ from a commit. The default is where this branch left its upstream.
changed_files() {
  local base=${1:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
  git diff --name-only --no-renames "$base" --
  git ls-files --others --exclude-standard
}

# Prints a nextest filter for the crates that contain the given files, and for their dependents.
affected_filter() { # a file with one path on each line
  if grep -qE '^(Cargo\.(toml|lock)|rust-toolchain\.toml|\.config/)' "$1"; then echo 'all()'; return; fi
  # The tidy tests read all files. Tests of the CLI and of the API read the manual and deploy/.
  jq -r --rawfile files "$1" '
    .workspace_root as $root
    | ($files | split("\n")) as $paths
    | [.packages[] | select(.source == null) | {name, directory: (.manifest_path | ltrimstr($root + "/") | rtrimstr("Cargo.toml"))}] as $crates
    | [$paths[] as $path | [$crates[] | select(.directory as $it | $path | startswith($it))] | max_by(.directory | length) | .name // empty] as $owners
    | ["package(=cluster-tidy)"]
      + ($owners | unique | map("rdeps(=\(.))"))
      + (if $paths | any(test("^(docs|deploy)/")) then ["package(=cluster-api)", "package(=cluster-cli-tests)"] else [] end)
      + (if $paths | any(test("^(cli|proto|manager|node)/")) then ["package(=cluster-cli-tests)"] else [] end)
    | join(" | ")' "$work/cargo.json"
}

changed_lints() {
  say "Formatting, and the lints for the changed files"
  cargo fmt --all --check
  if grep -qvE '\.(rs|md|toml|proto)$' "$work/changed"; then
    if command -v shellcheck >/dev/null; then tests/shellcheck; else skip "ShellCheck is not installed"; fi
    tests/ruff
  fi
  if grep -q '^\.github/' "$work/changed"; then tests/actionlint; fi
  if grep -q '^cli/dashboard/' "$work/changed"; then tests/typescript; fi
}

changed_crates() {
  say "The tests of the affected crates"
  local filter
  filter=$(affected_filter "$work/changed")
  echo "$filter"
  if [ "$EUID" = 0 ]; then
    run_tests default -E "($filter) & not binary(hosts)"
  else
    skip "the tests that need root; .config/nextest.toml lists them"
    run_tests unprivileged -E "$filter"
  fi
}

run_changed() { # a commit
  command -v jq >/dev/null || { echo "tests/run needs jq: install the Debian package jq" >&2; exit 1; }
  begin_report
  changed_files "$@" >"$work/changed"
  deploy/plugin nextest 0.9.148
  phase changed_lints
  phase build
  phase changed_crates
}
