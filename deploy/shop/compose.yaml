# An example shop: nginx in front of a Python application with PostgreSQL and Redis. A migration completes before the application starts.
name: shop

services:
  web:
    image: nginx
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on:
      app: {condition: service_healthy}
    deploy:
      replicas: 2
      update_config: {order: start-first, failure_action: rollback}
    healthcheck:
      test: ["CMD", "curl", "-fs", "http://127.0.0.1/health"]
      start_period: 1m
      start_interval: 1s

  app:
    image: python
    command: ["python3", "/srv/app.py"]
    volumes: ["./app.py:/srv/app.py:ro"]
    secrets: [app_password]
    depends_on:
      migrate: {condition: service_completed_successfully}
      cache: {condition: service_started}
    deploy:
      replicas: 2
      update_config: {order: start-first, failure_action: rollback}
    healthcheck:
      test: ["CMD", "curl", "-fs", "http://127.0.0.1:8000/health"]
      start_period: 1m
      start_interval: 1s

  migrate:
    image: python
    command: ["python3", "/srv/migrate.py"]
    volumes: ["./migrate.py:/srv/migrate.py:ro"]
    secrets: [app_password, db_password]
    restart: "no"
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    volumes: ["data:/var/lib/postgresql/data"]
    secrets: [db_password]
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "postgres"]
      start_period: 1m
      start_interval: 1s

  cache:
    image: redis

volumes:
  data:

secrets:
  db_password: {file: ./db_password}
  app_password: {file: ./app_password}
