FROM applications-base
ENV PGDATA=/var/lib/postgresql/data PATH=/usr/local/postgresql:$PATH
RUN ln -s /usr/lib/postgresql/*/bin /usr/local/postgresql \
 && install -d -o postgres -g postgres -m 1777 "$PGDATA" /run/postgresql \
 && mkdir /docker-entrypoint-initdb.d
COPY docker-entrypoint.sh /usr/local/bin/
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["postgres"]
