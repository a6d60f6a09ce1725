import type { CallPipe } from '../../../src/grpc-transport/local/call-pipe.ts';
import { localChannel } from '../../../src/grpc-transport/local/local-channel.ts';

/**
 * Delays all calls within the process by `oneWayMs` in each direction, which is 0 until the test sets it. A new
 * connection first waits as long for the server's HTTP/2 settings. TCP and TLS handshakes are not included.
 */
export function simulateDistance(): { oneWayMs: number } & Disposable {
  const { channelOverride } = localChannel({ from: '', address: '', target: () => undefined }).options;
  const channels = Object.getPrototypeOf(channelOverride);
  const { createCall } = channels;
  const distance = { oneWayMs: 0, [Symbol.dispose]: () => Reflect.set(channels, 'createCall', createCall) };
  const connectedMs = new WeakMap<object, number>();
  channels.createCall = function (this: object, ...args: unknown[]): CallPipe {
    if (!connectedMs.has(this)) connectedMs.set(this, performance.now() + distance.oneWayMs);
    const pipe = createCall.apply(this, args);
    const later = (deliver: () => void): void => {
      const delayMs = Math.max(0, connectedMs.get(this) - performance.now()) + distance.oneWayMs;
      if (delayMs > 0) setTimeout(deliver, delayMs);
      else deliver();
    };
    for (const name of ['start', 'halfClose', 'sendHeaders', 'finish']) {
      const method = pipe[name].bind(pipe);
      pipe[name] = (...parameters) => later(() => method(...parameters));
    }
    // Like a socket, the link takes a message at once.
    const transmit = (bytes: Uint8Array, taken: (() => void) | undefined, deliver: (copy: Buffer) => void): void => {
      const copy = Buffer.from(bytes);
      later(() => deliver(copy));
      if (taken !== undefined) setImmediate(taken);
    };
    const [request, respond] = [pipe.sendMessageWithContext.bind(pipe, {}), pipe.respond.bind(pipe)];
    pipe.sendMessageWithContext = ({ callback }, bytes) => transmit(bytes, callback, request);
    pipe.respond = (bytes, taken) => transmit(bytes, taken, respond);
    return pipe;
  };
  return distance;
}
