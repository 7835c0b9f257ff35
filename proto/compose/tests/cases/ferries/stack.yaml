version: "3.9"
services:
  tickets:
    image: ferries/tickets:3
    hostname: "tickets-{{.Task.Slot}}"
    networks: [harbour]
    ports: [{target: 7000, published: 7000, protocol: tcp, mode: host}]
    deploy:
      replicas: 4
      endpoint_mode: dnsrr
      placement:
        max_replicas_per_node: 1
        constraints: [node.role == worker, "node.labels.pier != closed"]
        preferences: [{spread: node.labels.pier}]
      resources:
        limits: {cpus: "0.75", memory: 300M}
        reservations: {cpus: 0.1, memory: 64m}
      restart_policy: {condition: on-failure, delay: 3s, max_attempts: 6, window: 2m}
      update_config: {parallelism: 2, delay: 15s, monitor: 30s, failure_action: rollback, order: stop-first}
      rollback_config: {parallelism: 0, failure_action: pause}
      labels:
        - traefik.enable=true
        - traefik.docker.network=harbour
        - traefik.http.routers.tickets.rule=Host(`tickets.example.com`) && PathPrefix(`/buy`)
        - traefik.http.routers.tickets.entrypoints=websecure
        - traefik.http.routers.tickets.tls.certresolver=public
        - traefik.http.routers.tickets.middlewares=strip,frames
        - traefik.http.middlewares.strip.stripprefix.prefixes=/buy
        - traefik.http.middlewares.frames.headers.customresponseheaders.X-Frame-Options=DENY
        - traefik.http.services.tickets.loadbalancer.server.port=7000
  timetable:
    image: ferries/timetable
    labels:
      traefik.enable: "false"
      traefik.http.routers.timetable.rule: Host(`times.example.com`)
  weather:
    image: ferries/weather
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy:
      mode: global
      labels: {traefik.port: "81", traefik.frontend.rule: "Host:weather.example.com"}
  crew:
    image: ferries/crew
    labels:
      - traefik.enable=true
      - traefik.http.routers.crew.rule=Host(`crew.example.com`)
      - traefik.http.routers.crew.middlewares=login@file
      - traefik.http.services.crew.loadbalancer.server.port=80
networks:
  harbour: {driver: overlay, driver_opts: {com.docker.network.driver.mtu: 1400}}
