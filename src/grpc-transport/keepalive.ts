import type { Http2Session } from 'node:http2';
import { LIMITS } from '../base/index.ts';

const ALLOWED_SILENCE_MS = new WeakMap<Http2Session, number>();

/** Gives a connection this much more time to respond to each ping. */
export function allowSilence(session: Http2Session, ms: number): void {
  ALLOWED_SILENCE_MS.set(session, Math.max(ms, ALLOWED_SILENCE_MS.get(session) ?? 0));
}

/** Pings a connection and closes it if it stays silent. In grpc-js, all connections share one timeout. */
export function keepAlive(session: Http2Session): void {
  let timer: NodeJS.Timeout | undefined;
  const after = (ms: number, action: () => void): void => {
    clearTimeout(timer);
    timer = setTimeout(action, ms).unref();
  };
  // The answer may be queued behind a large request on a slow link, so any bytes extend the wait.
  const awaitAnswer = (): void => {
    const bytesRead = session.socket?.bytesRead;
    const check = (): void =>
      session.destroyed || session.socket.bytesRead === bytesRead ? session.destroy() : awaitAnswer();
    after(LIMITS.keepaliveTimeoutMs, () => after(ALLOWED_SILENCE_MS.get(session) ?? 0, check));
  };
  const ping = (): void => {
    if (session.destroyed) return;
    awaitAnswer();
    session.ping((error) => {
      if (error === null) after(LIMITS.keepaliveTimeMs, ping);
      else session.destroy();
    });
  };
  after(LIMITS.keepaliveTimeMs, ping);
  session.once('close', () => clearTimeout(timer));
}
