FROM sites-base
WORKDIR /app
COPY . .
CMD ["node", "server.js"]
