#!/bin/bash
# Writes the image `probe:latest` to the file that the argument names. It contains the probe, busybox,
# a name server, and two programs that resolve names through glibc.
sources=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$sources/../../../../../deploy/images/archive.bash"
out_or_usage "$@"
image=${root:?}/image
busybox_into "$image"
for program in /usr/bin/getent /usr/bin/hostname /usr/sbin/dnsmasq; do
  install -D -m 755 "$program" "$image/usr/local/bin/${program##*/}"
  libraries_into "$program" "$image"
done
install -D -m 755 -t "$image/probe" "$sources"/probe/*
install -D -m 755 "$sources/probe/reply.sh" "$image/www/cgi-bin/reply"
echo 'hosts: files dns' >"$image/etc/nsswitch.conf"
echo 'multi on' >"$image/etc/host.conf"
echo 'app:x:1500:1500:app:/srv/app:/bin/sh' >>"$image/etc/passwd"
printf '%s\n' 'app:x:1500:' 'staff:x:50:app,root' 'audio:x:29:' >>"$image/etc/group"
mkdir -p "$image"/{srv/app,srv/seeded,mnt/empty}
echo 'from the image' | tee "$image/srv/seeded/file" >"$image/mnt/empty/file"
chmod 750 "$image/srv/seeded"
pack "$image" probe:latest '{
  "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "FROM_IMAGE=image", "OVERRIDDEN=image", "UNSET_IN_FILE=image"],
  "Entrypoint": ["/probe/main.sh", "image-entrypoint"], "Cmd": ["image-command"], "WorkingDir": "/srv"
}' "${out:?}"
