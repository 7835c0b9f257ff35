# Builds and publishes the version whose tag `deploy/release` created.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  # In a container, the checkout belongs to another user than the one who runs git.
  GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
jobs:
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup target add x86_64-apple-darwin
      - run: deploy/build --client
      - run: deploy/build --client x86_64-apple-darwin
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: |
            target/dist/cluster
            target/x86_64-apple-darwin/dist/cluster
  linux:
    needs: macos
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # A binary from a newer distribution would need a newer glibc than RHEL 9 has.
    container:
      image: rust:1.95-bookworm
      # The training of the binary creates hosts from namespaces, with their disks below /tmp.
      options: --privileged --cgroupns host --volume /tmp
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: macos
          path: target/macos
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: rustup component add llvm-tools
      - run: >-
          deploy/release --directory target/release-directory
          --add target/macos/dist/cluster --add target/macos/x86_64-apple-darwin/dist/cluster "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/release-directory
  publish:
    needs: linux
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: target/release-directory
      - run: deploy/publish "$GITHUB_REF_NAME" target/release-directory
        env:
          GH_TOKEN: ${{ github.token }}
