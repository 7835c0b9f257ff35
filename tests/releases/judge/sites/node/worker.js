setInterval(() => console.log('no mail to send'), 5000);
process.on('SIGTERM', () => process.exit());
