import { FlotillaError } from '../../base/index.js';
import { proto } from '../../wire/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { AggregateContext } from './shared-state.js';

/**
 * Nodes older than 0.2.0 report retention only in a separate call. If that call can only lead to a warning, it is made
 * at most once per this interval.
 */
const CHECK_INTERVAL_MS = 1000;

export async function fetchFirstCounter(context: AggregateContext, signal: AbortSignal | undefined): Promise<number> {
  const request = { stream: context.stream };
  const { stream } = await callWithRetry(context, proto.StreamServiceDefinition, 'getStream', request, {
    signal,
  });
  if (stream === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the stream");
  return stream.nextCounter - stream.events;
}

/** Returns 0 if the check is skipped or fails. */
export async function sampleFirstCounter(context: AggregateContext, signal: AbortSignal | undefined): Promise<number> {
  const nowMs = performance.now();
  if (nowMs - context.aggregates.retentionCheckedMs < CHECK_INTERVAL_MS) return 0;
  context.aggregates.retentionCheckedMs = nowMs;
  try {
    return await fetchFirstCounter(context, signal);
  } catch (error) {
    // This check only produces a warning, so its failure must not fail the load.
    if (error instanceof FlotillaError && !error.retryable)
      context.aggregates.retentionCheckedMs = Number.POSITIVE_INFINITY;
    return 0;
  }
}
