services:
  hooks:
    extends: {file: probe.yaml, service: probe}
    environment: {PROBE: hooks}
    post_start: [{command: /probe/once.sh post_start identity, user: app, working_dir: /tmp, environment: {HOOK: set}}]
    pre_stop: [{command: /probe/once.sh pre_stop state_of hooks}]
