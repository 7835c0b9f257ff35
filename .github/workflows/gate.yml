name: Gate
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: true
env:
  # In a container, the checkout belongs to another user than the one who runs git.
  GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      # The tests create namespaces and cgroups, and mount overlays below /tmp.
      options: --privileged --init --cgroupns=host --volume /tmp
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run
        env:
          CLUSTER_CI_CACHE: ""
