import { FlotillaError, type LogIndex, logIndex } from '../../base/index.ts';
import { type LogRecord, type PackedBody, packBody } from '../../codecs/index.ts';
import type { Stream } from '../../stream/index.ts';
import { requireFresh } from '../checks/acknowledgement-checker.ts';
import { eventsIn } from '../checks/erasure-history.ts';
import { Violation } from '../checks/violation.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { Process } from '../runtime/process.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';
import { SequencedClient } from './sequenced-client.ts';

const READ_BYTES = 2048;
/** The producer names. The last producer is unnamed. */
const NAMES = ['first', 'second', ''];
/** The namespace suffixes. Each batch uses one of them. */
const NAMESPACES = 'abcdefgh';
/** The interval of reads in the first half of a pause, when they may find the Raft group quiesced. */
const IDLE_READ_MS = 25;

/** Appends and reads through random nodes, and checks the responses. */
export class Clients {
  private readonly cluster: SimulatedCluster;
  private readonly sequenced: readonly SequencedClient[];
  private nonce = 0;

  constructor(cluster: SimulatedCluster) {
    this.cluster = cluster;
    this.sequenced = NAMES.map((name) => new SequencedClient(cluster, name, () => this.newBody()));
  }

  begin(): void {
    this.cluster.after(this.cluster.between(5, 20), () => this.act());
  }

  /**
   * Confirms a read index, then reads records up to it. A paused node handles the request as soon as it resumes, before
   * it notices how much time has passed.
   */
  read(host: SimulatedHost): void {
    this.cluster.scheduler.inputAfter(0, host, (process) => void this.readFrom(host, process));
  }

  produce(host: SimulatedHost): void {
    this.cluster.scheduler.inputAfter(0, host, ({ stream }) => {
      if (stream !== undefined) void this.produceAt(stream);
    });
  }

  private act(): void {
    const { cluster } = this;
    if (cluster.calm) return;
    // Occasionally leave the cluster idle for a while.
    const gapMs = cluster.random() < 0.005 ? cluster.between(300, 2000) : cluster.between(2, 40);
    cluster.after(gapMs, () => this.act());
    for (let atMs = IDLE_READ_MS; atMs < gapMs / 2; atMs += IDLE_READ_MS)
      cluster.after(atMs, () => this.read(cluster.any()));
    const host = cluster.random() < 0.7 ? cluster.anyLeader() : cluster.any();
    if (cluster.random() < 0.25) this.read(host);
    else if (cluster.random() < 0.5) this.produce(host);
    else this.produceInSequence(host);
  }

  private produceInSequence(host: SimulatedHost): void {
    const client = this.sequenced[this.cluster.between(0, this.sequenced.length - 1)];
    this.cluster.scheduler.inputAfter(0, host, ({ stream }) => {
      if (stream !== undefined) client?.act(stream);
    });
  }

  private async produceAt(stream: Stream): Promise<void> {
    const { acknowledgements } = this.cluster;
    const body = this.newBody();
    acknowledgements.sent(body);
    try {
      const proposed = await stream.submit(body);
      this.cluster.defer(() => acknowledgements.acknowledged(body, proposed));
    } catch (error) {
      this.cluster.defer(() => acknowledgements.rejected(body, error));
    }
  }

  private newBody(): PackedBody {
    for (;;) {
      const text = `event ${this.nonce++}`;
      const data = Buffer.alloc(text.length + this.cluster.between(0, 40), text);
      const namespace = `/w/plain/${NAMESPACES[this.nonce % NAMESPACES.length]}`;
      const body = packBody(Array.from({ length: this.cluster.between(1, 3) }, () => ({ namespace, data })));
      if (this.cluster.acknowledgements.isNew(body)) return body;
    }
  }

  private async readFrom(host: SimulatedHost, { stream }: Process): Promise<void> {
    if (stream === undefined) return;
    const { cluster } = this;
    const committedAtStart = cluster.streamGroup.history.records.length;
    try {
      const index = await stream.group.confirmReadIndex();
      cluster.stats.readsConfirmed++;
      cluster.defer(() => requireFresh(committedAtStart, index));
      if (index === 0) return;
      const from = logIndex(
        cluster.random() < 0.5 ? cluster.between(1, index) : Math.max(1, index - cluster.between(0, 20)),
      );
      const { appliedIndex } = stream.state;
      const records = await stream.group.read(from, index, READ_BYTES);
      cluster.defer(() => this.compare(host, from, records, appliedIndex));
    } catch (error) {
      if (error instanceof FlotillaError && (error.code !== 'DATA_LOSS' || host.condition !== 'whole')) return;
      cluster.defer(() => {
        throw error;
      });
    }
  }

  /** Checks that the records that a node returned, starting at `from`, match the committed ones. */
  compare({ actor }: SimulatedHost, from: LogIndex, records: readonly LogRecord[], appliedIndex: LogIndex): void {
    const { erasureHistory } = this.cluster;
    const property = 'reads return committed records';
    if (records.length === 0) throw new Violation(property, `node ${actor} returned no records from index ${from}`);
    this.cluster.stats.recordsRead += records.length;
    for (const [position, record] of records.entries()) {
      const { index, bytes, purgedBy } = record;
      const committed = this.cluster.streamGroup.history.records[index - 1];
      if (
        index !== from + position ||
        committed === undefined ||
        (purgedBy === undefined && Buffer.compare(committed.bytes, bytes) !== 0)
      )
        throw new Violation(property, `node ${actor} returned a record ${index} that differs from the committed one`);
      if (purgedBy !== undefined) erasureHistory.requireNeighbours(actor, record, committed);
      if (erasureHistory.lastIndex > 0) erasureHistory.requireHidden(actor, eventsIn(record), appliedIndex);
    }
  }
}
