FROM scratch
COPY --chown=65534:65534 root /
USER 65534
EXPOSE 5432
STOPSIGNAL SIGINT
CMD ["sh", "-c", "busybox chmod 700 /data; exec /usr/lib/postgresql/15/bin/postgres -D /data -k /tmp -h '*' -c shared_buffers=8MB"]
