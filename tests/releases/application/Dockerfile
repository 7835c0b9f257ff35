FROM releases-base
WORKDIR /app
COPY . .
