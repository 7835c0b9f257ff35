include: ["parts/${SITE:-dome}.yaml"]
services:
  reducer:
    image: observatory/reducer
    platform: linux/arm64
    pull_policy: always
    attach: false
    use_api_socket: true
    ipc: host
    pid: host
    cgroup: host
    userns_mode: host
    dns_search: sky.example.com
    volumes_from: ["camera:ro"]
    network_mode: service:camera
    models: {classifier: {endpoint_var: MODEL_URL, model_var: MODEL_NAME}}
    deploy:
      resources:
        reservations: {devices: [{driver: nvidia, device_ids: ["1"], capabilities: [gpu, compute]}]}
    develop:
      watch:
        - {action: sync, path: ./pipeline, target: /pipeline, ignore: ["*.fits"]}
        - {action: sync+exec, path: ./flats, target: /flats, exec: {command: reload --flats}}
    secrets: [archive_token]
models:
  classifier: {model: observatory/classifier}
secrets:
  archive_token: {environment: ARCHIVE_TOKEN}
