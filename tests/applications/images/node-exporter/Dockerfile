FROM applications-base
USER nobody
EXPOSE 9100
ENTRYPOINT ["prometheus-node-exporter"]
