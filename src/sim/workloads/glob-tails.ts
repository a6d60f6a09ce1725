import { advanced, FlotillaError, type LogIndex, logIndex, type Random } from '../../base/index.ts';
import { batchesOf, eventsOf, type LogRecord, selectEvents } from '../../codecs/index.ts';
import { compileGlob, type Event, type Glob } from '../../event/index.ts';
import type { LogMatches, Stream } from '../../stream/index.ts';
import { Violation } from '../checks/violation.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { Process } from '../runtime/process.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';

const TAILS = 2;
const GLOBS = ['/w/plain/b*', '/w/*/[a-c]', '/w/plain/g', '/w/**'];
/** The probability that a tail switches nodes even though it is making progress. */
const MOVES = 0.1;
const PROPERTY = 'filtered tails return every match once and in order';

/**
 * Readers that tail the stream with a glob. They use a separate random stream, so they affect other workloads only
 * through the load that they add.
 */
export class GlobTails {
  private readonly tails: readonly GlobTail[];

  constructor(cluster: SimulatedCluster, random: Random) {
    const expected = new ExpectedEvents(cluster);
    this.tails = Array.from(
      { length: TAILS },
      (_, at) => new GlobTail({ cluster, random, expected, restartsOnSwitch: at === 0 }),
    );
  }

  begin(): void {
    for (const tail of this.tails) tail.begin();
  }

  /** Whether every tail has received all committed matches. */
  get haveAll(): boolean {
    return this.tails.every(({ hasAll }) => hasAll);
  }

  end(): void {
    for (const tail of this.tails) tail.end();
  }
}

/** A tail that stays on a node while it makes progress and switches nodes otherwise, as a real client does. */
class GlobTail {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private readonly expected: ExpectedEvents;
  private readonly glob: Glob;
  /**
   * Whether the tail restarts from the first record each time that it switches nodes, instead of staying at the end of
   * the log.
   */
  private readonly restartsOnSwitch: boolean;
  /** The next record to read. */
  private next = logIndex(1);
  /** The value of `next` at the last progress check. */
  private seen = logIndex(1);
  private session = new AbortController();
  private ended = false;

  constructor(options: {
    cluster: SimulatedCluster;
    random: Random;
    expected: ExpectedEvents;
    restartsOnSwitch: boolean;
  }) {
    this.cluster = options.cluster;
    this.random = options.random;
    this.expected = options.expected;
    this.restartsOnSwitch = options.restartsOnSwitch;
    this.glob = compileGlob(GLOBS[below(this.random, GLOBS.length)] ?? '');
  }

  get hasAll(): boolean {
    return this.next > this.cluster.streamGroup.history.records.length;
  }

  begin(): void {
    this.cluster.after(30 + below(this.random, 170), () => this.look());
  }

  end(): void {
    this.ended = true;
    this.session.abort();
  }

  private look(): void {
    if (this.ended) return;
    this.begin();
    const isStuck = this.next === this.seen && !this.hasAll;
    this.seen = this.next;
    if (isStuck || this.random() < MOVES) this.attach();
  }

  private attach(): void {
    this.session.abort();
    this.session = new AbortController();
    const { signal } = this.session;
    const { cluster } = this;
    const running = [...cluster.hosts.values()].filter(({ process }) => process !== undefined);
    // Prefer slow disks, where reads see records that are committed but not yet locally durable.
    const slow = running.filter(({ disk }) => disk.faults.syncDelayMs !== undefined);
    const hosts = slow.length > 0 && this.random() < 0.5 ? slow : running;
    const host = hosts[below(this.random, hosts.length)];
    if (this.restartsOnSwitch && !cluster.calm) this.next = logIndex(1);
    if (host !== undefined) cluster.scheduler.inputAfter(0, host, (process) => void this.follow(host, process, signal));
  }

  /** Never rejects. */
  private async follow(host: SimulatedHost, { stream }: Process, signal: AbortSignal): Promise<void> {
    if (stream === undefined) return;
    try {
      await this.followAt(stream, host, signal);
    } catch (error) {
      const isOver = error instanceof FlotillaError && (error.code !== 'DATA_LOSS' || host.condition !== 'whole');
      if (isOver) return;
      this.cluster.defer(() => {
        throw error;
      });
    }
  }

  private async followAt(stream: Stream, host: SimulatedHost, signal: AbortSignal): Promise<void> {
    const reads = stream.search(this.glob);
    while (!signal.aborted) {
      await stream.commitWaiters.reached(this.next, signal);
      if (signal.aborted) return;
      // Skip records that retention has deleted in the meantime.
      const from = logIndex(Math.max(this.next, stream.group.begin.index + 1));
      if (from > stream.group.commitIndex) return;
      const { appliedIndex } = stream.state;
      const found = await reads.next(from, stream.group.commitIndex);
      if (signal.aborted) return;
      this.next = advanced(from, logIndex(found.through + 1), 'a filtered tail');
      this.compare(host, from, found, appliedIndex);
    }
  }

  private compare({ actor }: SimulatedHost, from: LogIndex, found: LogMatches, appliedIndex: LogIndex): void {
    const { stats, erasureHistory } = this.cluster;
    const events = this.eventsIn(found);
    stats.globEvents += events.length;
    if (found.kind === 'events' || found.records.at(-1)?.index !== found.through) stats.indexAnswers++;
    this.cluster.defer(() => {
      erasureHistory.requireHidden(actor, events, appliedIndex);
      // An erasure that the node had not applied may or may not have taken effect.
      const isKept = (text: string): boolean => !erasureHistory.isErased(Number.parseInt(text, 10));
      const given = events.map(textOf).filter(isKept);
      const expected = this.expected.between(from, found.through, this.glob).filter(isKept);
      if (given.length === expected.length && given.every((text, at) => text === expected[at])) return;
      throw new Violation(
        PROPERTY,
        `node ${actor} returned wrong events for ${this.glob.pattern} in records ${from} to ${found.through}: ` +
          `got [${given.join(', ')}], expected [${expected.join(', ')}]`,
      );
    });
  }

  private eventsIn(found: LogMatches): Event[] {
    if (found.kind === 'records') return found.records.flatMap((record) => matchesIn(record, this.glob));
    return [...found.events];
  }
}

/** The events of each committed record, decoded once and cached. */
class ExpectedEvents {
  private readonly cluster: SimulatedCluster;
  private readonly known: { readonly namespace: string; readonly text: string }[][] = [];

  constructor(cluster: SimulatedCluster) {
    this.cluster = cluster;
  }

  between(from: LogIndex, through: LogIndex, glob: Glob): string[] {
    const texts: string[] = [];
    for (let index = from; index <= through; index = logIndex(index + 1)) {
      for (const { namespace, text } of this.at(index)) if (glob.matches(namespace)) texts.push(text);
    }
    return texts;
  }

  private at(index: LogIndex): { readonly namespace: string; readonly text: string }[] {
    const known = this.known[index];
    if (known !== undefined) return known;
    const record = this.cluster.streamGroup.history.records[index - 1];
    if (record === undefined) throw new Violation(PROPERTY, `record ${index} was returned but is not committed`);
    const events = record.kind === 'events' ? batchesOf(record).flatMap((batch) => eventsOf(batch)) : [];
    const found = events.map((event) => ({ namespace: event.namespace, text: textOf(event) }));
    this.known[index] = found;
    return found;
  }
}

function matchesIn(record: LogRecord, glob: Glob): Event[] {
  if (record.kind !== 'events') return [];
  return batchesOf(record).flatMap((batch) => eventsOf(batch, selectEvents(batch, { namespaces: glob }, 0)));
}

function textOf({ id, namespace, timestampMs, data }: Event): string {
  return `${id.counter}.${id.actor} ${namespace} ${timestampMs} ${Buffer.from(data).toString('latin1')}`;
}
