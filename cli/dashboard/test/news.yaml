name: news
services:
  web:
    image: ${IMAGE:-web}
    command:
      - sh
      - -c
      - |
        printf '#!/bin/sh\necho HTTP/1.0 500 Broken; echo' >/www/cgi-bin/export; chmod +x /www/cgi-bin/export
        exec ${PROGRAM:-serve}
    environment: { API_KEY: "${API_KEY}", MOTD: "private-${IMAGE:-web}" }
    volumes: ["uploads:/uploads"]
    x-route: http://${HOST:-news.example.com}
    deploy: { placement: { constraints: [node.hostname==m1] } }
  digest:
    image: ${IMAGE:-web}
    command: [echo, "error: 2 of 40 mails bounced"]
    x-schedule: "0 3 1 7 *"
volumes:
  uploads:
