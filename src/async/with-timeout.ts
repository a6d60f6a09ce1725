import { type EventLoop, systemLoop } from './event-loop.ts';

/** Resolves to the result of `work`, or to undefined after `timeoutMs`. The timer keeps the process alive. */
export async function withTimeout<T>(
  timeoutMs: number,
  work: Promise<T>,
  loop: Pick<EventLoop, 'after'> = systemLoop,
): Promise<T | undefined> {
  const expired = Promise.withResolvers<undefined>();
  const timer = loop.after(timeoutMs, () => expired.resolve(undefined));
  try {
    return await Promise.race([work, expired.promise]);
  } finally {
    timer.cancel();
  }
}
