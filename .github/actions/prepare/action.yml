name: Prepare
description: Installs the tools that the scripts of the tests cannot install by themselves.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/setup-node@v4
      with:
        node-version: 20
