import { Socket } from 'node:net';
import { raise } from '../../src/platform/index.ts';

/** The peer ports that a node cannot reach when it starts, as a JSON array. Changes arrive as IPC messages. */
export const BLOCKED_PORTS = 'FLOTILLA_DEV_BLOCKED_PORTS';

/** Prepares a node that was started by `flotilla dev`. Does nothing in other nodes. */
export function acceptSupervision(): void {
  const blocked = process.env[BLOCKED_PORTS];
  if (blocked === undefined || process.send === undefined) return;
  // The parent can die before the node has installed its shutdown handlers. SIGTERM works at every stage.
  const terminate = (): void => raise('SIGTERM');
  if (process.connected) process.once('disconnect', terminate);
  else terminate();
  blockConnections(JSON.parse(blocked));
}

/** Peers and clients share a port, so only the dialling side can cut a link without also cutting off clients. */
function blockConnections(initial: readonly number[]): void {
  let blocked = initial;
  const ports = new Map<Socket, number>();
  const cutIfBlocked = (port: number, socket: Socket): void => {
    if (blocked.includes(port)) socket.destroy(new Error('partitioned by flotilla dev'));
  };
  const { connect } = Socket.prototype;
  Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
    Reflect.apply(connect, this, args);
    // net.connect() passes its arguments as one array.
    const [options] = args.flat();
    const port = Number(typeof options === 'object' && options !== null && 'port' in options ? options.port : options);
    ports.set(this, port);
    this.once('close', () => ports.delete(this));
    cutIfBlocked(port, this);
    return this;
  };
  process.on('message', (message) => {
    if (!Array.isArray(message)) return;
    blocked = message;
    ports.forEach(cutIfBlocked);
  });
}
