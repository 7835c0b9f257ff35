FROM applications-base
COPY services /etc/services.d
COPY init /
VOLUME /config
EXPOSE 8000
ENTRYPOINT ["/init"]
