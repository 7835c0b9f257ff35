FROM sites-base
WORKDIR /app
COPY . .
STOPSIGNAL SIGQUIT
CMD ["sh", "-c", "php-fpm -y /app/fpm.conf & exec nginx -c /app/nginx.conf"]
