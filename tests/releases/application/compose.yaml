x-application: &application
  build: .
  image: shop-application
  environment:
    DATABASE_URL: postgresql://postgres:${PASSWORD}@db/postgres
  # Each request looks up `db`, also while the test restarts the daemon that serves DNS.
  dns_opt: ["timeout:1", "attempts:5"]
  depends_on:
    migrate: {condition: service_completed_successfully}

services:
  db:
    image: releases-base
    environment: [PASSWORD]
    stop_signal: SIGINT
    command:
      - bash
      - -ec
      - |
        install -d -o postgres -m 700 /data /run/postgresql
        as_postgres=(setpriv --reuid postgres --regid postgres --init-groups)
        if [ ! -s /data/PG_VERSION ]; then
          echo "$$PASSWORD" >/tmp/password
          "$${as_postgres[@]}" initdb --auth-local=trust --auth-host=md5 --pwfile /tmp/password /data
          echo 'host all all all md5' >>/data/pg_hba.conf
        fi
        exec "$${as_postgres[@]}" postgres -D /data -c listen_addresses='*'
    healthcheck: {test: pg_isready -U postgres -h 127.0.0.1, interval: 5s, start_period: 60s, start_interval: 1s}
    volumes: ["data:/data"]
  migrate:
    <<: *application
    command: alembic upgrade head
    restart: "no"
    depends_on:
      db: {condition: service_healthy}
  site:
    <<: *application
    command: python3 app.py site
    x-route: http://web,port=80
    # The first page stores an order, and the test counts those.
    x-probe: /health
    deploy: {replicas: 2}
    healthcheck:
      test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/80; printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; grep -q ' 200 ' <&3"]
      interval: 1s
      retries: 5
  worker:
    <<: *application
    command: python3 app.py worker

volumes:
  data:
