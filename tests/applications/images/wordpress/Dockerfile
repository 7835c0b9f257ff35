FROM applications-base
RUN rm /var/www/html/index.html \
 && ln -sf /dev/stderr /var/log/apache2/error.log \
 && ln -sf /dev/stdout /var/log/apache2/access.log
COPY wp-config.php /usr/src/
COPY docker-entrypoint.sh /usr/local/bin/
WORKDIR /var/www/html
VOLUME /var/www/html
EXPOSE 80
STOPSIGNAL SIGWINCH
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["apache2", "-DFOREGROUND"]
