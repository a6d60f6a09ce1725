import { type ConsumerGroup, pauseOf } from '../../machine/stream/index.js';
import type { Stream } from '../../stream/index.js';

export function isPausedIn(stream: Stream, { webhook, isPaused = false }: ConsumerGroup): boolean {
  return webhook === undefined ? isPaused : pauseOf(webhook, stream.group.incarnation) !== '';
}

/** Pauses or resumes a consumer group or a webhook. A webhook that is already paused keeps its reason. */
export async function changePause(stream: Stream, group: ConsumerGroup, isPaused: boolean): Promise<void> {
  if (isPausedIn(stream, group) === isPaused) return;
  const webhook = { pausedFor: isPaused ? 'requested by an operator' : '', incarnation: stream.group.incarnation };
  const change = group.webhook === undefined ? { isPaused } : { webhook };
  await stream.consumers.change({ action: 'set', name: group.name, ...change });
}
