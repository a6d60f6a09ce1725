import { FlotillaError, type LogIndex, type Random } from '../../base/index.ts';
import { batchesOf, eventsInRows, eventsOf, type PackedBody, packBody } from '../../codecs/index.ts';
import {
  compileConditions,
  compileQuery,
  type Event,
  type EventId,
  formatEventId,
  type QueryItem,
} from '../../event/index.ts';
import type { Stream } from '../../stream/index.ts';
import { isSelectedBy } from '../checks/query-model.ts';
import { Violation } from '../checks/violation.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';

/** The share of runs that have these commands, which change the log for all other workloads. */
const SHARE = 0.4;
const CLIENTS = 3;
const TYPES = ['defined', 'enrolled'];
/** Some of these tags are prefixes of others, on purpose. */
const TAGS = ['c', 'c1', 'c10', 'c2', 's1', 's2', 's3', 's4'];

/** Clients that load a random query from any node's index, and append if it has no newer events. */
export class TaggedCommands {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  /** The events of each committed record, by index. */
  private readonly decoded: Event[][] = [];
  private nonce = 0;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  begin(isRequired: boolean): void {
    if (this.random() >= SHARE && !isRequired) return;
    const gapMs = (): number => 5 + below(this.random, 150);
    for (let client = 0; client < CLIENTS; client++) this.cluster.repeat(gapMs, () => this.act());
  }

  private act(): void {
    const host = this.random() < 0.6 ? this.cluster.anyLeader() : this.cluster.any();
    this.cluster.scheduler.inputAfter(0, host, ({ stream }) => {
      if (stream !== undefined) void this.run(host, stream);
    });
  }

  /** Never rejects. */
  private async run(host: SimulatedHost, stream: Stream): Promise<void> {
    const anyOf = Array.from({ length: 1 + below(this.random, 3) }, () => this.newItem());
    try {
      const after = await this.load(host, stream, anyOf);
      await this.append(stream, anyOf, after);
    } catch (error) {
      const isExpected = error instanceof FlotillaError && (error.code !== 'DATA_LOSS' || host.condition !== 'whole');
      if (isExpected) return;
      this.cluster.defer(() => {
        throw error;
      });
    }
  }

  /** Returns the id of the last match, unless there is none or the index declines the load. */
  private async load({ actor }: SimulatedHost, stream: Stream, anyOf: QueryItem[]): Promise<EventId | undefined> {
    const through = stream.group.state.appliedIndex;
    const { firstCounter } = stream.first;
    const rows = await stream.load(compileQuery({ anyOf }), { through });
    if (rows === undefined) return undefined;
    this.cluster.stats.taggedEventsLoaded += rows.count;
    const events = eventsInRows(rows.bytes);
    const given = events.map(textOf).join(', ');
    this.cluster.defer(() => {
      const expected = this.eventsThrough(through)
        .filter((event) => event.id.counter >= firstCounter && isSelectedBy({ anyOf }, event))
        .map(textOf)
        .join(', ');
      if (given === expected) return;
      throw new Violation(
        'a query returns every match once and in order',
        `node ${actor} returned [${given}] for ${JSON.stringify(anyOf)} up to record ${through}, ` +
          `expected [${expected}]`,
      );
    });
    return events.at(-1)?.id;
  }

  private async append(stream: Stream, anyOf: QueryItem[], after: EventId | undefined): Promise<void> {
    const { acknowledgements, stats } = this.cluster;
    const conditions = compileConditions([{ globs: [], anyOf, after }]);
    const body = this.newBody();
    acknowledgements.sent(body, conditions);
    try {
      const proposed = await stream.submit(body, { conditions });
      stats.queriesHeld++;
      this.cluster.defer(() => acknowledgements.acknowledged(body, proposed));
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'CONDITION_FAILED') stats.queriesBroken++;
      this.cluster.defer(() => acknowledgements.rejected(body, error));
    }
  }

  private eventsThrough(through: LogIndex): Event[] {
    for (const record of this.cluster.streamGroup.history.records.slice(this.decoded.length, through)) {
      const events = record.kind === 'events' ? batchesOf(record).flatMap((batch) => eventsOf(batch)) : [];
      this.decoded.push(events.filter(({ namespace }) => namespace.startsWith('/t/')));
    }
    return this.decoded.slice(0, through).flat();
  }

  private newItem(): QueryItem {
    const types = this.random() < 0.4 ? [this.pick(TYPES)] : [];
    const tags = types.length > 0 && this.random() < 0.2 ? [] : this.newTags();
    return { globs: this.random() < 0.2 ? [`/t/${below(this.random, 3)}`] : [], types, tags };
  }

  private newTags(): string[] {
    return Array.from({ length: 1 + below(this.random, 2) }, () => this.pick(TAGS));
  }

  private newBody(): PackedBody {
    for (;;) {
      const events = Array.from({ length: 1 + below(this.random, 3) }, () => ({
        namespace: `/t/${below(this.random, 3)}`,
        type: this.pick(TYPES),
        tags: this.random() < 0.9 ? this.newTags() : [],
        data: Buffer.from(`tagged ${this.nonce++}`),
      }));
      const body = packBody(events);
      if (this.cluster.acknowledgements.isNew(body)) return body;
    }
  }

  private pick(texts: readonly string[]): string {
    return texts[below(this.random, texts.length)] ?? '';
  }
}

function textOf({ id, namespace, type, tags = [] }: Event): string {
  return `${formatEventId(id)} ${namespace} ${type} ${tags.join('+')}`;
}
