import { type FlotillaError, invalidArgument } from '../base/index.ts';
import type { FlotillaClient } from '../client/index.ts';

/**
 * Whether a timer function is a fake. The fakes of Jest, Vitest and Sinon have a `clock` property. The fakes of
 * `node:test` are bound private methods.
 */
function isFake(timer: { readonly name: string }): boolean {
  return 'clock' in timer || timer.name.startsWith('bound #');
}

function fakeTimersError(): FlotillaError {
  return invalidArgument('a test cluster needs real timers; turn off fake timers and use cluster.advanceTime()');
}

/** Throws if timers are faked, because every change to the cluster would then hang. */
export function requireRealTimers(): void {
  if (isFake(setTimeout) || isFake(setImmediate)) throw fakeTimersError();
}

/**
 * Makes appends and reads fail instead of hanging if `setImmediate` is faked. They need no other timer unless they have
 * to retry.
 */
export function withTimerCheck(client: FlotillaClient): FlotillaClient {
  for (const name of ['append', 'produce', 'publish', 'get', 'read', 'tail'] as const) {
    const method = client[name];
    Reflect.set(client, name, (...parameters: unknown[]): unknown => {
      if (!isFake(setImmediate)) return Reflect.apply(method, client, parameters);
      if (name === 'read' || name === 'tail') throw fakeTimersError();
      return Promise.reject(fakeTimersError());
    });
  }
  const { withMetadata } = client;
  client.withMetadata = (metadata) => withTimerCheck(withMetadata.call(client, metadata));
  return client;
}
