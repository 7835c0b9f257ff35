const fs = require('fs');
const http = require('http');

const version = fs.readFileSync('version', 'utf8');
const pages = {
  '/up': async () => 'ok',
  '/': async () => version,
  '/cart': async () => version,
  '/pay': async () => version,
};

const server = http.createServer(async (request, response) => {
  const page = pages[request.url];
  response.statusCode = page ? 200 : 404;
  response.end(page ? await page() : 'not found');
});
server.listen(8000);
process.on('SIGTERM', () => server.close(() => process.exit()));
