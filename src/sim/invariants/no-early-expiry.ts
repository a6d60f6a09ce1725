import type { LogRecord } from '../../codecs/index.ts';
import type { Configuration } from '../../raft/index.ts';
import { decodeLogBegin, type StreamSettings, settingsAreEqual } from '../../state-machines/stream/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** A leader may act on settings that it read this long ago, because evaluating retention needs disk reads. */
const STALE_SETTINGS_MS = 15_000;

interface AppendTime {
  readonly atMs: number;
  /** Whether every majority included a correct clock at the time. */
  readonly isTrusted: boolean;
}

/** The true times at which records were appended. */
export class AppendTimes {
  private readonly appendTimes = new Map<number, AppendTime>();
  /** The last record appended while a majority had faulty clocks. Records up to it are not checked. */
  private distrustedIndex = 0;

  add({ checksum, index }: LogRecord, appendTime: AppendTime): void {
    this.appendTimes.set(checksum, appendTime);
    if (!appendTime.isTrusted) this.distrustedIndex = Math.max(this.distrustedIndex, index);
  }

  /** Returns undefined if the record is unknown. */
  ageMs({ checksum }: LogRecord, nowMs: number): number | undefined {
    const appendTime = this.appendTimes.get(checksum);
    return appendTime && nowMs - appendTime.atMs;
  }

  /** Returns undefined if the record is unknown or exempt from the check. */
  appendedMs({ checksum, index }: LogRecord): number | undefined {
    return index > this.distrustedIndex ? this.appendTimes.get(checksum)?.atMs : undefined;
  }
}

/** The simulation's true time, and its knowledge of which clocks are correct. */
export interface TrueTime {
  readonly appendTimes: AppendTimes;
  /** The tolerated error in an event's age. */
  readonly errorMs: number;
  nowMs(): number;
  /** Whether every majority of a configuration includes a correct clock. */
  hasTrustedClocks(configuration: Configuration): boolean;
  /** Called when events are deleted solely because of their age. */
  agedOut(): void;
}

/**
 * No event expires before its true age reaches the limit, provided that every majority of the voters includes a correct
 * clock both when it is appended and when it is deleted.
 */
export function noEarlyExpiry(time: TrueTime): Invariant {
  const { appendTimes } = time;
  const property = 'no event expires early';
  let recentSettings: { readonly settings: StreamSettings; untilMs: number }[] = [];

  const follow = ({ settings }: { readonly settings: StreamSettings | undefined }): void => {
    const nowMs = time.nowMs();
    recentSettings = recentSettings.filter(({ untilMs }) => untilMs > nowMs - STALE_SETTINGS_MS);
    if (settings === undefined) return;
    const known = recentSettings.find((each) => settingsAreEqual(each.settings, settings));
    if (known === undefined) recentSettings.push({ settings, untilMs: nowMs });
    else known.untilMs = nowMs;
  };

  const judge = (node: ObservedReplica, record: LogRecord): void => {
    const { firstCounter } = decodeLogBegin(record.payload);
    const youngest = node.records.findLast((each) => each.kind === 'events' && each.firstCounter < firstCounter);
    const appendedMs = youngest === undefined ? undefined : appendTimes.appendedMs(youngest);
    if (youngest === undefined || appendedMs === undefined) return;
    const ageMs = time.nowMs() - appendedMs;
    const isOld = recentSettings.some(
      ({ settings: { maxAgeMs = Number.POSITIVE_INFINITY } }) => ageMs >= maxAgeMs - time.errorMs,
    );
    // Sizes are not tracked here, so any byte limit counts as a valid reason.
    const isTooMuch = recentSettings.some(
      ({ settings: { maxEvents, maxBytes } }) =>
        maxBytes !== undefined || (maxEvents !== undefined && firstCounter <= record.firstCounter - maxEvents),
    );
    if (!isOld && !isTooMuch)
      throw new Violation(
        property,
        `node ${node.actor} deleted events before ${firstCounter}, but record ${youngest.index} is ${ageMs} ms ` +
          `old: ${JSON.stringify(recentSettings)}`,
      );
    if (!isTooMuch) time.agedOut();
  };

  return {
    property,
    stepped(node) {
      const { stream } = node;
      if (stream === undefined || stream.group.role !== 'leader') return;
      follow(stream.state);
      const isTrusted = time.hasTrustedClocks(stream.group.membership);
      for (let index = node.changedFrom; index <= node.records.length; index++) {
        const record = node.records[index - 1];
        if (record === undefined || record.term !== stream.group.term) continue;
        appendTimes.add(record, { atMs: time.nowMs(), isTrusted });
        if (record.kind === 'log-begin' && isTrusted) judge(node, record);
      }
    },
  };
}
