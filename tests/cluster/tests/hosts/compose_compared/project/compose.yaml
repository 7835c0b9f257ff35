# Each service combines many keys, because every container costs time. Service keys must be indented by
# four spaces, or the check that all keys are covered does not find them.
name: shop

x-probe: &probe {file: probe.yaml, service: probe}

services:
  # Every key is missing.
  plain:
    extends: *probe
    environment: {PROBE: plain}

  web:
    extends: *probe
    environment: {PROBE: web, PROBE_START: resolve web; resolve_hostname_of web; echo shared >/mnt/shared/file, RELEASE: "${RELEASE}"}
    restart: always
    entrypoint: [/probe/main.sh, file-entrypoint]
    networks:
      default: {aliases: [web-front]}
      back: {aliases: [web-back]}
    ports: ["8080:80", "127.0.0.1:8081:80"]
    expose: ["9000"]
    links: ["order_db:database"]
    external_links: ["shop_cache:outside"]
    extra_hosts: ["pinned:192.0.2.9", "host.docker.internal:host-gateway"]
    dns_search: [search.test]
    dns_opt: ["timeout:3"]
    volumes: ["shared:/mnt/shared"]
    labels: {tier: front}
    label_file: [labels.txt]
    logging: {driver: json-file, options: {max-size: 1m}}
    attach: false
    platform: ${PLATFORM}

  order_db:
    extends: *probe
    environment: {PROBE: order_db}
    restart: always
    command: one "two words" $$HOME
    container_name: shop_cache
    hostname: db-host
    domainname: example.test
    user: app
    ipc: shareable
    networks:
      back: {aliases: [old_cache, db.internal.test]}
    healthcheck: {test: [CMD, /probe/once.sh, check, health], interval: 500ms, timeout: 1m, retries: 2, start_period: 2m}

  Api.v2:
    extends: *probe
    environment: {PROBE: Api.v2, PROBE_START: state_of migrate, PROBE_LINGER: "0.5"}
    restart: unless-stopped
    entrypoint: []
    command: [/probe/main.sh, file-command]
    init: true
    user: ":"
    depends_on:
      order_db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}

  pool:
    extends: *probe
    environment: {PROBE: pool}
    command: ""
    scale: 2

  names:
    extends: *probe
    environment:
      PROBE: names
      PROBE_START: /usr/local/bin/dnsmasq --pid-file= --no-resolv --no-hosts --local=/#/ --host-record=printer.office.test,192.0.2.3
    # Empty values.
    command: []
    user: ""
    working_dir: ""
    hostname: ""
    init: false
    cap_add: []
    dns: []
    healthcheck: {disable: true}
    networks:
      office: {ipv4_address: 172.29.2.53}

  # Some versions of Docker forward no queries of a container that has only internal networks.
  clerk:
    extends: *probe
    environment: {PROBE: clerk}
    dns: [172.29.2.53]
    networks: [office, back]

  client:
    extends: *probe
    environment: {PROBE: client}
    restart: on-failure
    command: null
    user: "4000"
    stdin_open: true
    dns: [172.29.2.53]
    mac_address: 02:00:00:00:00:42
    networks: [office]
    deploy:
      resources:
        limits: {cpus: "0.75", memory: 96m, pids: 300}
        reservations: {memory: 16m}

  tuned:
    extends: *probe
    environment: {PROBE: tuned, PROBE_LINGER: "8", OVERRIDDEN: file, EMPTY: "", FROM_SHELL: null, UNSET_IN_FILE: null, SPACED: " a = b "}
    env_file: [tuned.env]
    restart: always
    user: "1500:33"
    group_add: [audio, "4242"]
    working_dir: /created/on/demand
    tty: true
    stdin_open: true
    read_only: true
    cap_add: [NET_ADMIN, CAP_SYS_PTRACE]
    cap_drop: [MKNOD, net_raw]
    security_opt: ["no-new-privileges:true"]
    stop_signal: SIGUSR1
    stop_grace_period: 1s
    ulimits: {nofile: {soft: 2000, hard: 3000}, core: 0}
    sysctls: {net.core.somaxconn: 777, net.ipv4.ip_unprivileged_port_start: 81, kernel.msgmax: 4096}
    cpus: 1.5
    cpu_shares: 512
    cpuset: "0"
    mem_limit: 128m
    mem_reservation: 32m
    memswap_limit: 192m
    oom_score_adj: 300
    pids_limit: 200
    shm_size: 16m
    tmpfs: [/mnt/default, "/mnt/options:size=2m,mode=750,uid=1500,gid=33,exec,noatime"]
    devices: ["/dev/zero:/dev/renamed:r"]
    device_cgroup_rules: ["c 1:11 r"]
    secrets: [token, {source: password, target: renamed}]
    configs: [{source: settings, target: /etc/app.conf}]
    volumes:
      - {type: tmpfs, target: /mnt/long, tmpfs: {size: 1m, mode: 0700}}
      # To cover another kind of local file, mount it here and add it to `text` or `content` in scenario.sh.
      - ./site.conf:/etc/site.conf:ro
      - ./site:/srv/site:ro

  # A monitoring agent. It has no restart policy, and later fails.
  agent:
    extends: *probe
    environment: {PROBE: agent}
    network_mode: host
    pid: host
    ipc: host
    uts: host
    cgroup: host
    cgroup_parent: /compared
    userns_mode: host
    use_api_socket: true
    security_opt: ["seccomp=unconfined"]
    volumes: ["/sys:/sys:ro", "${DEVICES}:/dev"]

  isolated:
    extends: *probe
    environment: {PROBE: isolated}
    restart: "no"
    network_mode: none
    cpu_period: 50000
    cpu_quota: 40000
    mem_limit: 64m
    mem_swappiness: 10
    oom_kill_disable: true
    blkio_config:
      device_read_bps: [{path: "${DISK}", rate: 1gb}]

  sidecar:
    extends: *probe
    environment: {PROBE: sidecar, PROBE_PEER: web}
    restart: always
    entrypoint: ""
    command: /probe/main.sh file-command
    network_mode: service:web
    volumes_from: [web]
    cap_drop: [ALL]

  # Nothing waits for this service, and it has no restart policy.
  seed:
    extends: *probe
    environment: {PROBE: seed, PROBE_START: quit 0}

  migrate:
    extends: *probe
    environment: {PROBE: migrate, PROBE_START: sleep 1; quit 0}

  debug:
    extends: *probe
    environment: {PROBE: debug}
    profiles: [debug]

networks:
  back: {ipam: {config: [{subnet: 172.29.1.0/24}]}}
  office: {internal: true, ipam: {config: [{subnet: 172.29.2.0/24}]}}

volumes:
  shared:

secrets:
  token: {file: token.txt}
  password: {file: token.txt}

configs:
  settings: {file: site.conf}
