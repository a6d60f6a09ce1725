/**
 * Preloaded into a node with `node --require`. Redirects outgoing connections using the port map in DIAL_THROUGH. All
 * nodes know a member by the same address, so this is the only way to give each pair of nodes its own proxy. A proxy in
 * the same process sets the `direct` option to bypass the redirection.
 */
const { Socket } = require('node:net');

/** @type {Record<string, number>} */
const through = JSON.parse(process.env.DIAL_THROUGH ?? '{}');
const { connect } = Socket.prototype;

Socket.prototype.connect = function connectThrough(...args) {
  // Handles both `socket.connect(options)` and net.connect(), which passes an array that starts with the options.
  const options = Array.isArray(args[0]) ? args[0][0] : args[0];
  const port = through[String(options?.port)];
  if (port !== undefined && options.direct !== true) options.port = port;
  return connect.apply(this, args);
};
