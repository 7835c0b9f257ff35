name: Daily
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
env:
  # In a container, the checkout belongs to another user than the one who runs git.
  GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.95-bookworm
      # The tests create namespaces and cgroups, and mount overlays below /tmp.
      options: --privileged --init --cgroupns=host --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: .ci/run full
        env:
          CLUSTER_CI_CACHE: ""
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: tests/advisories
