services:
  joined:
    extends: {file: probe.yaml, service: probe}
    environment: {PROBE: joined, PROBE_PEER: order_db}
    pid: service:order_db
    ipc: service:order_db
