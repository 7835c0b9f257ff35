name: apps

# A new value of RELEASE replaces every container.
x-environment: &environment
  RELEASE: ${RELEASE}

x-healthcheck: &healthcheck
  interval: 30s
  timeout: 30s
  start_period: 3m

x-etcd: &etcd
  image: applications/etcd
  restart: unless-stopped
  environment:
    <<: *environment
    ETCD_DATA_DIR: /etcd-data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: one=http://etcd_1:2380,two=http://etcd_2:2380,three=http://etcd_3:2380
    ETCD_HEARTBEAT_INTERVAL: 500
    ETCD_ELECTION_TIMEOUT: 5000

services:
  proxy:
    image: applications/nginx
    restart: unless-stopped
    environment: *environment
    cap_drop: [ALL]
    ports: ["8080:80"]
    networks: [front_end]
    volumes:
      - ./nginx/default.conf:/etc/nginx/conf.d/default.conf:ro
      - ./nginx/release.conf:/etc/nginx/snippets/release.conf
    depends_on: [wordpress, file_server]

  wordpress:
    image: applications/wordpress
    restart: always
    environment:
      <<: *environment
      WORDPRESS_DB_HOST: wordpress_db:3306
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${WORDPRESS_DB_PASSWORD}
    networks: [front_end, default]
    depends_on:
      wordpress_db: {condition: service_healthy}

  wordpress_db:
    image: applications/mariadb
    restart: always
    command: --innodb-log-file-size=16M
    environment:
      <<: *environment
      MARIADB_ROOT_PASSWORD: root-test-password
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${WORDPRESS_DB_PASSWORD}
    volumes:
      - wordpress_data:/var/lib/mysql
      - ./mariadb/init:/docker-entrypoint-initdb.d:ro
    healthcheck:
      <<: *healthcheck
      test: mariadb -h 127.0.0.1 -u $$MARIADB_USER -p$$MARIADB_PASSWORD -e 'SELECT 1'

  order_db:
    image: applications/postgres
    restart: unless-stopped
    shm_size: 128mb
    environment:
      <<: *environment
      POSTGRES_USER: orders
      POSTGRES_PASSWORD_FILE: /run/secrets/order_db_password
    secrets: [order_db_password]
    volumes:
      - order_data:/var/lib/postgresql/data
      - ./postgres/init:/docker-entrypoint-initdb.d
    healthcheck:
      <<: *healthcheck
      test: [CMD-SHELL, pg_isready -h order_db -U orders]

  migrate:
    image: applications/postgres
    command: sh -c 'PGPASSWORD=$$(cat /run/secrets/order_db_password) psql -h order_db -U orders -v ON_ERROR_STOP=1 -f /migrate.sql'
    environment: *environment
    secrets: [order_db_password]
    volumes:
      - ./postgres/migrate.sql:/migrate.sql:ro
    depends_on:
      order_db: {condition: service_healthy}

  message_broker:
    image: applications/rabbitmq
    restart: unless-stopped
    hostname: my-rabbit
    environment:
      <<: *environment
      RABBITMQ_DEFAULT_USER: worker
      RABBITMQ_DEFAULT_PASS: ${BROKER_PASSWORD}
    volumes:
      - broker_data:/var/lib/rabbitmq
      - ./rabbitmq/rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf
    healthcheck:
      <<: *healthcheck
      test: rabbitmq-diagnostics -q check_port_connectivity
      start_interval: 10s

  result_cache:
    image: applications/redis
    restart: always
    container_name: apps_redis
    command: redis-server --appendonly yes --save ""
    environment: *environment
    volumes:
      - ./data/redis:/data
    healthcheck:
      <<: *healthcheck
      test: [CMD, redis-cli, ping]

  task_worker:
    build: worker
    restart: unless-stopped
    environment:
      <<: *environment
      CELERY_BROKER_URL: amqp://worker:${BROKER_PASSWORD}@message_broker//
      CELERY_RESULT_BACKEND: redis://apps_redis/0
    secrets: [order_db_password]
    depends_on:
      message_broker: {condition: service_healthy}
      result_cache: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    deploy:
      replicas: 2

  prometheus:
    image: applications/prometheus
    restart: unless-stopped
    environment: *environment
    ports: ["9090:9090"]
    volumes:
      - ./prometheus:/etc/prometheus
      - prometheus_data:/prometheus

  node_exporter:
    image: applications/node-exporter
    restart: unless-stopped
    environment: *environment
    command:
      - --path.procfs=/host/proc
      - --path.sysfs=/host/sys
      - --path.rootfs=/rootfs
      - --collector.disable-defaults
      - --collector.cpu
      - --collector.filesystem
      - --collector.meminfo
      - --collector.netclass
    pid: host
    volumes:
      - /proc:/host/proc:ro
      - /sys:/host/sys:ro
      - /:/rootfs:ro,rslave
    deploy:
      mode: global

  file_server:
    image: applications/s6
    restart: unless-stopped
    environment:
      <<: *environment
      PUID: 1000
      PGID: 1000
    networks: [front_end]

  etcd_1:
    <<: *etcd
    command: etcd --name one --advertise-client-urls http://etcd_1:2379 --initial-advertise-peer-urls http://etcd_1:2380
    volumes: ["etcd_1_data:/etcd-data"]
    deploy:
      placement: {constraints: [node.hostname == h1]}

  etcd_2:
    <<: *etcd
    command: etcd --name two --advertise-client-urls http://etcd_2:2379 --initial-advertise-peer-urls http://etcd_2:2380
    volumes: ["etcd_2_data:/etcd-data"]
    deploy:
      placement: {constraints: [node.hostname == h2]}

  etcd_3:
    <<: *etcd
    command: etcd --name three --advertise-client-urls http://etcd_3:2379 --initial-advertise-peer-urls http://etcd_3:2380
    volumes: ["etcd_3_data:/etcd-data"]
    deploy:
      placement: {constraints: [node.hostname == h3]}

networks:
  front_end:

secrets:
  order_db_password:
    file: ./postgres/password.txt

volumes:
  broker_data:
  etcd_1_data:
  etcd_2_data:
  etcd_3_data:
  order_data:
  prometheus_data:
  wordpress_data:
