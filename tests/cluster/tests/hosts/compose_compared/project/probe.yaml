# The settings that every service needs in order to report.
services:
  probe:
    image: probe
    volumes: ["${OUT}:/out"]
    pull_policy: never
