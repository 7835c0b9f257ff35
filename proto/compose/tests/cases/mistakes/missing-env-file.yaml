services:
  a:
    image: x
    env_file: absent.env
