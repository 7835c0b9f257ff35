services:
  a:
    command: run
