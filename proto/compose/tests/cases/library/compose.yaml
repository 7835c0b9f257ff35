name: library

x-python: &python
  image: registry.example.com/library/app:${RELEASE:-${CHANNEL:-stable}}
  env_file: [settings/app.env, {path: settings/local.env, required: false}]
  restart: unless-stopped
  networks: [front, back]
x-logs: &logs
  logging: {driver: json-file, options: {max-size: 5m, max-file: "2"}}

services:
  catalog:
    <<: [*python, *logs]
    build: {context: ., dockerfile: docker/Catalog, target: runtime, args: [PYTHON=3.13, MIRROR]}
    command: >-
      sh -c "exec serve --workers $${WORKERS:-2} --title 'Town library'"
    working_dir: /srv/catalog
    user: 1200:1200
    hostname: catalog
    init: true
    read_only: true
    tmpfs: [/tmp, "/run:size=8m"]
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true"]
    expose: ["8000"]
    ports:
      - ${BIND:-127.0.0.1}:8000:8000
      - 9100-9101:9100-9101/udp
      - {name: metrics, target: 9090, published: 19090, app_protocol: http}
    depends_on:
      shelves: {condition: service_healthy, restart: true}
      schema: {condition: service_completed_successfully}
    secrets: [shelves_password, {source: mail_key, target: mail}]
    configs: [{source: opening_hours, target: /etc/hours.txt}]
    volumes:
      - covers:/srv/covers
      - ./templates:/srv/templates:ro,z
      - /srv/catalog/cache
      - {type: bind, source: /var/scans, target: /scans, read_only: true, bind: {propagation: rslave}}
  schema:
    <<: *python
    restart: "no"
    entrypoint: [migrate, --to, latest]
    depends_on: [shelves]
  shelves:
    image: postgres:17
    container_name: library_shelves
    shm_size: 128mb
    stop_signal: SIGINT
    stop_grace_period: 2m
    ulimits: {nofile: {soft: 2048, hard: 4096}, nproc: 512}
    sysctls: [net.core.somaxconn=256]
    environment:
      POSTGRES_USER: ${OWNER:?name the owner of the database}
      POSTGRES_PORT: 5432
      GREETING: |
        Welcome,
        reader.
      TZ:
    healthcheck: {test: "pg_isready -U $$POSTGRES_USER", interval: 1m30s, timeout: 500ms, retries: 4, start_period: 20s}
    volumes: [shelves:/var/lib/postgresql/data]
    networks:
      back: {aliases: [database], ipv4_address: 172.28.5.10}
  console:
    extends: {file: settings/tools.yaml, service: shell}
    profiles: [tools]
    links: ["shelves:db"]
    networks: [back]

networks:
  front: {name: library-front, attachable: true, enable_ipv6: false}
  back:
    internal: true
    ipam: {driver: default, config: [{subnet: 172.28.5.0/24, gateway: 172.28.5.1, ip_range: 172.28.5.128/25}]}
volumes:
  shelves:
  covers: {driver: local, driver_opts: {type: nfs, o: "addr=192.0.2.7,rw", device: ":/covers"}}
secrets:
  shelves_password: {file: ./settings/password.txt}
  mail_key: {external: true, name: town_mail_key}
configs:
  opening_hours:
    content: |
      Monday to ${LAST_DAY:-Friday}
