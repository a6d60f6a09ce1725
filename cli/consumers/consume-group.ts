import { FlotillaError, messageOf } from '../../src/base/index.js';
import type { FlotillaClient, GroupOptions, GroupStart, ReadOptions } from '../../src/client/index.js';
import { type EventStyle, printerFor } from '../events/event-printer.js';
import type { Settings } from '../io/options.js';
import { EXIT, type Output, warn } from '../io/output.js';
import { onInterrupt } from '../server/stop-requests.js';
import { warnIfExisting } from './group-start.js';

/** Where and in which order a group reads is the group's business: only where it begins can be said … */
const OTHERS = ['start-at', 'end-before', 'end-at', 'until', 'backwards', 'last', 'latest'];
/** … by one of these. */
export const STARTS = ['start', 'start-after', 'since', 'from-now'];

/** What a member is to do with the events of its group. */
export interface MemberJob
  extends Pick<GroupOptions, 'glob' | 'exclude' | 'type' | 'where' | 'ignoreCase'>,
    Pick<ReadOptions, 'startAfter' | 'since' | 'fromNow'>,
    EventStyle {
  readonly tail: boolean;
  /** A flag names a start position. */
  readonly hasStart?: boolean;
  /** End after so many events; 0: no limit. */
  readonly limit?: number | undefined;
}

/** Without `-t` it looks so often whether the group is done. */
const LOOK_MS = 250;

export function refuseBoundsOfReads(settings: Settings): void {
  for (const name of OTHERS)
    if (settings.isFlagGiven(name))
      settings.refuse(name, 'a consumer group tracks its own position; change it with "flotilla group reset"');
  if (settings.isFlagGiven('non-durable')) settings.refuse('non-durable', 'consumer groups receive only stored events');
  const [, second] = STARTS.filter((name) => settings.isFlagGiven(name));
  if (second !== undefined) settings.refuse(second, 'a consumer group has one start position; specify only one');
}

/**
 * Prints events as a member of a group, which is made where it is not there. Each is acknowledged once it has been
 * handed to the system. Resolves to the exit code.
 */
export async function runMember(client: FlotillaClient, name: string, job: MemberJob, output: Output): Promise<number> {
  const stop = new AbortController();
  const interruptedCode = job.tail ? EXIT.success : EXIT.interrupted;
  let exitCode: number = EXIT.success;
  output.whenClosed(() => stop.abort());
  onInterrupt(() => {
    exitCode = interruptedCode;
    stop.abort();
  }, interruptedCode);
  const { glob, exclude, type, where, ignoreCase } = job;
  const group = client.group(name, { glob, exclude, type, where, ignoreCase, start: startOf(job) });
  if (job.hasStart === true) await warnIfExisting(group);
  const print = printerFor(job, output);
  let left = job.limit || Number.POSITIVE_INFINITY;
  const member = group.run(
    async (delivery) => {
      if (stop.signal.aborted || output.closed) return await delivery.retry({ afterMs: 0 });
      await print(delivery.event);
      await output.flush();
      await delivery.acknowledge();
      if (--left === 0) stop.abort();
    },
    {
      concurrency: 1,
      signal: stop.signal,
      onFailure: (error, { event }) => warn(`event ${event.id} will be redelivered: ${messageOf(error)}`),
    },
  );
  if (!job.tail) void endWhenDone(group, stop);
  await member;
  return exitCode;
}

/** Where a group begins that is not there yet. */
function startOf({ startAfter, since, fromNow }: MemberJob): GroupStart {
  if (startAfter !== undefined) return { after: startAfter };
  if (since !== undefined) return { since };
  return fromNow === true ? 'end' : 'beginning';
}

/** Stops the consumer when the group has nothing more to deliver. Failed requests are repeated. */
async function endWhenDone(group: ReturnType<FlotillaClient['group']>, stop: AbortController): Promise<void> {
  while (!stop.signal.aborted) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    try {
      const { lag, inFlight, members, paused } = await group.info();
      if (paused) warn(`consumer group ${group.name} is paused; run "flotilla group resume ${group.name}"`);
      if (paused || (lag === 0 && inFlight === 0 && members.length > 0)) stop.abort();
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
    }
  }
}
