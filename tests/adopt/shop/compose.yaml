services:
  db:
    image: shop-db
    restart: always
    volumes: [data:/data]
  web:
    image: shop-web
    restart: always
    depends_on: [db]
    environment: {DATABASE: shop-db-1}
    secrets: [password]
    volumes: [./confirmation:/etc/confirmation:ro]
    ports: ["8080:80"]
volumes:
  data:
secrets:
  password: {file: password}
