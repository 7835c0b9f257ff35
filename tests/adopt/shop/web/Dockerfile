FROM scratch
COPY root /
COPY orders /www/cgi-bin/
VOLUME /receipts
EXPOSE 80
CMD ["sh", "-c", "trap exit TERM; httpd -f -h /www & wait"]
