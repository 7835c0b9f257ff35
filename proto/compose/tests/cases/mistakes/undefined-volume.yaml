services:
  a:
    image: x
    volumes: [data:/data]
