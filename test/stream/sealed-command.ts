import { term } from '../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord, sealRecord } from '../../src/codecs/index.ts';
import { STREAM_KIND } from '../../src/state-machines/stream/index.ts';

/** The first record of a log, with one command. */
export function sealedCommand(command: Parameters<typeof STREAM_KIND.write>[1][number]): LogRecord {
  const { kind, eventCount, payloadBytes } = command;
  const place = { firstCounter: EMPTY_LOG_TAIL.nextCounter, timestampMs: 1.7e12 };
  const header = { kind, eventCount, payloadBytes, term: term(1), appendedMs: place.timestampMs };
  return sealRecord(EMPTY_LOG_TAIL, header, (payload) => STREAM_KIND.write(payload, [command], place));
}
