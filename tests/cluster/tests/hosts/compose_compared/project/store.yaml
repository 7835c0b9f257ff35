# A service with every kind of storage, whose image sets a volume, a stop signal and a variable.
name: shop

services:
  store:
    extends: {file: probe.yaml, service: probe}
    image: shop-store
    build: {context: image, args: {FLAVOR: built}}
    environment:
      PROBE: store
      PROBE_START: persistence /mnt/named /mnt/anonymous /mnt/declared /mnt/memory /tmp
      RELEASE: ${RELEASE}
    restart: on-failure:5
    tmpfs: /mnt/memory
    secrets: [{source: key, uid: "1500", gid: "33", mode: 0440}]
    configs: [inline]
    volumes:
      - named:/mnt/named
      - /mnt/anonymous
      - seeded:/srv/seeded
      - {type: volume, source: empty, target: /mnt/empty, read_only: true, volume: {nocopy: true}}

volumes:
  named:
  seeded:
  empty:

secrets:
  key: {environment: FROM_SHELL}

configs:
  inline: {content: "release ${RELEASE}"}
