services:
  a:
    image: x
    secrets: [key]
