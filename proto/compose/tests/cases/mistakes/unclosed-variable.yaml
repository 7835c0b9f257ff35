services:
  a:
    image: x
    labels: ["host=${DOMAIN"]
