import { type Caller, FlotillaError, firstRetainedIdOf } from '../../base/index.ts';
import type { EventUseCases, ReadRequest, ReadSink } from '../../service/index.ts';

/** Retention has deleted events that a subscriber had not received. */
export interface Gap {
  readonly code: 'POSITION_REMOVED';
  /** The first retained event of the stream, or null if the stream is empty. */
  readonly firstId: string | null;
}

export interface TailSink extends ReadSink {
  /** If present, the tail reports a gap here and continues. Otherwise it fails with POSITION_REMOVED. */
  readonly onGap: ((gap: Gap) => Promise<void> | undefined) | undefined;
}

/** Runs a tail, and restarts it at the first retained event whenever retention overtakes it. */
export async function tailAcrossGaps(
  events: Pick<EventUseCases, 'readInto'>,
  caller: Caller,
  request: ReadRequest,
  { onGap, ...sink }: TailSink,
  signal: AbortSignal,
): Promise<void> {
  if (onGap === undefined) return await events.readInto(caller, request, sink, signal);
  const rest = { ...request };
  let hasPosition = Boolean(request.startAfter);
  const send: ReadSink['send'] = (part) => {
    hasPosition = true;
    if (part.kind === 'started') rest.incarnation = part.incarnation;
    else if (part.kind === 'caught-up') rest.latest = false;
    else if (part.kind === 'events' && rest.limit) rest.limit -= part.events.length;
    return sink.send(part);
  };
  const encoded: ReadSink['encoded'] = sink.encoded && {
    format: sink.encoded.format,
    send: (chunk) => {
      if (rest.limit) rest.limit -= chunk.count;
      return sink.encoded?.send(chunk);
    },
  };
  for (;;) {
    try {
      return await events.readInto(caller, { ...rest }, { ...sink, send, encoded }, signal);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED' || !hasPosition) throw error;
      await onGap({ code: error.code, firstId: firstRetainedIdOf(error) ?? null });
      Object.assign(rest, { startAfter: '', fromNow: false, last: 0 });
      hasPosition = false;
    }
  }
}
