name: shop
services:
  web:
    image: web
    environment: { COLOR: private-blue }
    x-route: https://shop.example.com
    deploy: { replicas: 4, update_config: { parallelism: 0, monitor: 1s, order: start-first } }
  api:
    image: web
    secrets: [api_key]
    restart: always
    deploy: { replicas: 3, update_config: { parallelism: 0, monitor: 1s } }
  db:
    image: web
    volumes: ["data:/data"]
    deploy: { placement: { constraints: [node.hostname==w1] } }
volumes:
  data:
secrets:
  api_key: { file: compose.yaml }
