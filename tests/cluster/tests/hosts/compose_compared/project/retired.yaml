# The second deploy leaves this file out.
services:
  retired:
    extends: {file: probe.yaml, service: probe}
    environment: {PROBE: retired}
    user: nobody:staff
    cap_add: [ALL]
    cap_drop: [SYS_ADMIN]
