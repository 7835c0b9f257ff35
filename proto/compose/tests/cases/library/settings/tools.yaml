services:
  shell:
    image: busybox
    tty: true
    stdin_open: true
    volumes: ["./notes:/notes"]
