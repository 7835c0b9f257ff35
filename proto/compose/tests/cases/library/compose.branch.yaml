services:
  catalog:
    build: !reset null
    ports: !override ["80:8000"]
    environment: [BRANCH=north, WORKERS]
    volumes: ["north-covers:/srv/covers"]
  shelves:
    healthcheck: {disable: true}
volumes:
  north-covers: {name: "${COMPOSE_PROJECT_NAME}-north"}
