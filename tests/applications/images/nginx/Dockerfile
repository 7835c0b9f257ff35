FROM applications-base
RUN ln -sf /dev/stderr /var/log/nginx/error.log \
 && ln -sf /dev/stdout /var/log/nginx/access.log \
 && chown www-data: /var/lib/nginx
COPY nginx.conf /etc/nginx/
USER www-data
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
