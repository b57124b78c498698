// Uses node-redis as connect.md says. A planned change closes its connection, and it fails the commands that were on their way. They have
// not run, so the tests send them again and still count each once. Any other error is reported.
const { createClient, SocketClosedUnexpectedlyError } = require('redis');
const { report } = require('./work');
const isClosed = (error) => error instanceof SocketClosedUnexpectedlyError;

exports.connect = (options) => createClient(options).on('error', (error) => isClosed(error) || report(error)).connect();
exports.retried = (send) => send().catch((error) => (isClosed(error) ? exports.retried(send) : Promise.reject(error)));
