import { FlotillaError, logIndex } from '../../base/index.ts';
import type { PackedBody } from '../../codecs/index.ts';
import type { ProducerStamp } from '../../event/index.ts';
import { UNNAMED_EPOCH } from '../../state-machines/stream/index.ts';
import type { OpenedProducer, Stream } from '../../stream/index.ts';
import { Violation } from '../checks/violation.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';

/** The maximum number of unacknowledged batches. */
const OPEN_MAX = 3;

/**
 * An idempotent producer, which retries each batch through any node until it gets a receipt. Occasionally it reopens
 * its name or takes a new id, or it abandons a batch with an unknown outcome and reuses the sequence for other events.
 */
export class SequencedClient {
  private readonly cluster: SimulatedCluster;
  private readonly name: string;
  private readonly newBody: () => PackedBody;
  private opened: OpenedProducer | undefined;
  private readonly open = new Map<number, PackedBody>();
  private nextSequence = 1;
  /** The last batch that this producer knows to be committed. */
  private acknowledged = { epoch: 0, sequence: 0 };
  /** The applied index at which an unnamed producer started. */
  private bornAfter = logIndex(0);

  /** An empty name creates an unnamed producer. */
  constructor(cluster: SimulatedCluster, name: string, newBody: () => PackedBody) {
    this.cluster = cluster;
    this.name = name;
    this.newBody = newBody;
  }

  act(stream: Stream): void {
    const { cluster, opened } = this;
    if (opened === undefined || cluster.random() < 0.02) this.beginAt(stream);
    else if (this.open.size < OPEN_MAX && cluster.random() < 0.5) this.sendNew(stream, opened);
    else this.sendAgain(stream, opened);
  }

  private beginAt(stream: Stream): void {
    if (this.name !== '') {
      void this.openAt(stream);
      return;
    }
    this.opened = { id: this.cluster.between(1, 2 ** 40), epoch: UNNAMED_EPOCH, sequence: 0 };
    this.open.clear();
    this.nextSequence = 1;
    this.acknowledged = { epoch: UNNAMED_EPOCH, sequence: 0 };
    this.bornAfter = stream.state.appliedIndex;
  }

  private async openAt(stream: Stream): Promise<void> {
    const { acknowledgements } = this.cluster;
    const before = this.opened === undefined ? 0 : acknowledgements.batchesOf(this.opened.id);
    try {
      const opened = await stream.openProducer(this.name);
      this.cluster.defer(() => {
        acknowledgements.opened(opened, before);
        if (opened.epoch > this.acknowledged.epoch && opened.sequence < this.acknowledged.sequence)
          throw new Violation(
            'producer state is retained',
            `${this.name} received sequence ${opened.sequence} after ${this.acknowledged.sequence} was acknowledged`,
          );
      });
      // A former leader may respond late, after a newer epoch has been opened elsewhere.
      if (this.opened !== undefined && opened.epoch < this.opened.epoch) return;
      this.opened = opened;
      this.nextSequence = Math.max(opened.sequence, this.acknowledged.sequence, ...this.open.keys()) + 1;
    } catch (error) {
      // The failed call may still have opened the producer, or a newer epoch may already be open.
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  private sendNew(stream: Stream, opened: OpenedProducer): void {
    const sequence = this.nextSequence++;
    const body = this.newBody();
    this.open.set(sequence, body);
    void this.sendTo(stream, { producer: opened.id, epoch: opened.epoch, sequence }, body);
  }

  private sendAgain(stream: Stream, opened: OpenedProducer): void {
    const { cluster } = this;
    const open = [...this.open];
    const picked = open[cluster.between(0, Math.max(0, open.length - 1))];
    if (picked === undefined) return;
    const [sequence] = picked;
    const body = cluster.random() < 0.2 ? this.newBody() : picked[1];
    this.open.set(sequence, body);
    void this.sendTo(stream, { producer: opened.id, epoch: opened.epoch, sequence }, body);
  }

  private async sendTo(stream: Stream, stamp: ProducerStamp, body: PackedBody): Promise<void> {
    const { acknowledgements } = this.cluster;
    const before = acknowledgements.batchesOf(stamp.producer);
    acknowledgements.sent(body);
    try {
      const proposed = await stream.submit(body, { stamp: { ...stamp, bornAfter: this.bornAfter } });
      this.cluster.defer(() => acknowledgements.acknowledged(body, proposed));
      this.settled(stamp);
    } catch (error) {
      this.cluster.defer(() => acknowledgements.rejected(body, error, stamp, before));
      // An abandoned batch with this sequence was committed after all.
      if (error instanceof FlotillaError && error.code === 'SEQUENCE_REUSED') this.settled(stamp);
    }
  }

  private settled({ producer, epoch, sequence }: ProducerStamp): void {
    if (producer !== this.opened?.id) return;
    this.open.delete(sequence);
    if (sequence > this.acknowledged.sequence) this.acknowledged = { epoch, sequence };
  }
}
