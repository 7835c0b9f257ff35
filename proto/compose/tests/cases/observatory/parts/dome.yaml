services:
  camera:
    image: observatory/camera
    privileged: true
    devices: [/dev/ttyUSB0, "/dev/video0:/dev/camera:r"]
    configs: [mount]
configs:
  mount: {file: ./mount.ini}
