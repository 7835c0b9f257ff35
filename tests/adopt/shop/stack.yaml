# Without IPVS in the kernel, set ENDPOINT_MODE=dnsrr and PORT_MODE=host.
version: "3.8"
services:
  db:
    image: shop-db
    volumes: [data:/data]
    deploy:
      endpoint_mode: ${ENDPOINT_MODE:-vip}
      placement: {constraints: [node.labels.disk==large]}
  web:
    image: shop-web
    environment: {DATABASE: shop_db}
    secrets: [password]
    configs: [{source: confirmation, target: /etc/confirmation}]
    ports: [{target: 80, published: 8080, mode: "${PORT_MODE:-ingress}"}]
    deploy:
      endpoint_mode: ${ENDPOINT_MODE:-vip}
      placement: {constraints: [node.role==manager]}
volumes:
  data:
secrets:
  password: {file: password}
configs:
  confirmation: {file: confirmation}
