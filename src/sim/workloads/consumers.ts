import { FlotillaError, type Random } from '../../base/index.js';
import { DEFAULT_GLOB } from '../../event/index.js';
import { type CounterRange, type GroupSettings, without } from '../../machine/stream/index.js';
import { type ConsumerHandle, type Delivery, type Stream, UNSLICED } from '../../stream/index.js';
import { type PackedBody, packBody } from '../../wire/index.js';
import { GROUP, RESPONSE_NAMESPACE } from '../checks/group-history.js';
import { Violation } from '../checks/violation.js';
import type { Cluster } from '../runtime/cluster.js';
import type { Process } from '../runtime/process.js';
import type { SimulatedHost } from '../runtime/simulated-host.js';

/** The share of runs that have a consumer group, which changes the log for all other workloads. */
const SHARE = 0.4;
const MEMBERS = 3;
const CREDIT = 8;
const SETTINGS: GroupSettings = {
  filter: { globs: [DEFAULT_GLOB], exclude: [RESPONSE_NAMESPACE], types: [], where: [], ignoreCase: false },
  order: 'namespace',
  ackTimeoutMs: 300,
  maxDeliveries: 5,
  backoffMs: 10,
  backoffMaxMs: 100,
  maxInFlight: 20,
  maxInFlightPerMember: CREDIT,
};

/** The events that consumers hold, keyed by leader term and counter. `untilMs` uses that leader's clock. */
type Leases = Map<string, { readonly id: number; readonly untilMs: number; readonly member: GroupMember }>;

/** The consumers of a consumer group. They randomly respond, delay or go silent. */
export class Consumers {
  private readonly cluster: Cluster;
  private readonly members: readonly GroupMember[];

  constructor(cluster: Cluster, random: Random) {
    this.cluster = cluster;
    const count = random() < SHARE ? MEMBERS : 0;
    const leases: Leases = new Map();
    this.members = Array.from({ length: count }, () => new GroupMember(cluster, random, leases));
  }

  /** Whether the consumer group has settled all events. */
  get haveAll(): boolean {
    return this.members.length === 0 || this.cluster.groupHistory.isDone;
  }

  begin(): void {
    for (const member of this.members) member.begin();
  }

  end(): void {
    for (const member of this.members) member.end();
  }
}

class GroupMember {
  private readonly cluster: Cluster;
  private readonly random: Random;
  private readonly leases: Leases;
  /** The process that the consumer is connected to, or undefined if it needs to rejoin. */
  private process: Process | undefined;
  private hasEnded = false;
  private nonce = 0;

  constructor(cluster: Cluster, random: Random, leases: Leases) {
    this.leases = leases;
    this.cluster = cluster;
    this.random = random;
  }

  begin(): void {
    this.cluster.after(20 + this.below(150), () => this.look());
  }

  end(): void {
    this.hasEnded = true;
  }

  /** Rejoins at the leader if the consumer's node has died or lost leadership. */
  private look(): void {
    if (this.hasEnded) return;
    this.begin();
    if (this.process?.isAlive === true) return;
    const host = this.cluster.anyLeader();
    this.process = host.process;
    this.cluster.turns.inputAfter(0, host, (process) => void this.join(host, process));
  }

  /** Never rejects. */
  private async join(host: SimulatedHost, process: Process): Promise<void> {
    const { stream } = process;
    try {
      if (stream === undefined) throw new FlotillaError('NOT_READY', 'the process is still starting');
      const { consumers } = stream;
      if (stream.state.groups.get(GROUP) === undefined)
        await consumers.change({ action: 'create', name: GROUP, settings: SETTINGS, position: 0 });
      const seat = await consumers.join(GROUP, {
        address: 'member',
        deliver: (deliveries) => {
          for (const delivery of deliveries) {
            this.hold(delivery, stream.group.term, process.clock.nowMs());
            this.take(host, stream, seat, delivery);
          }
          return undefined;
        },
        ended: () => {
          this.release();
          this.process = undefined;
        },
      });
      seat.grant(CREDIT);
    } catch (error) {
      this.process = undefined;
      if (error instanceof FlotillaError) return;
      this.cluster.defer(() => {
        throw error;
      });
    }
  }

  private hold({ id, event }: Delivery, term: number, nowMs: number): void {
    const key = `event ${event.id.counter} in term ${term}`;
    if (nowMs < (this.leases.get(key)?.untilMs ?? nowMs))
      this.cluster.defer(() => {
        throw new Violation('one consumer holds an event at a time', `${key} was delivered while a consumer held it`);
      });
    this.leases.set(key, { id, untilMs: nowMs + SETTINGS.ackTimeoutMs, member: this });
  }

  /** Releases the lease of one delivery, or all leases of this consumer. */
  private release(delivery?: number): void {
    for (const [key, { id, member }] of this.leases)
      if (member === this && id === (delivery ?? id)) this.leases.delete(key);
  }

  private take(host: SimulatedHost, stream: Stream, seat: ConsumerHandle, delivery: Delivery): void {
    const { cluster } = this;
    const { term } = stream.group;
    const { appliedIndex } = stream.state;
    cluster.figures.deliveries++;
    cluster.defer(() => {
      cluster.erasureHistory.requireDeliverable(host.actor, delivery.event, appliedIndex);
      // Skip deliveries from a stale leader, which cannot know what has been settled since.
      const { leader } = cluster.streamGroup;
      if (leader?.actor === host.actor && leader.group?.term === term) cluster.groupHistory.delivered(delivery);
    });
    if (!cluster.calm && this.random() < 0.03)
      cluster.after(this.below(40), () => cluster.turns.inputAfter(0, host, () => void this.replay(stream)));
    const isSilent = !cluster.calm && this.random() < 0.05;
    if (isSilent) seat.grant(1);
    else cluster.after(this.below(40), () => cluster.turns.inputAfter(0, host, () => void this.answer(seat, delivery)));
  }

  /** Settles a delivery. Never rejects, because the event is redelivered on failure. */
  private async answer(seat: ConsumerHandle, { id, event }: Delivery): Promise<void> {
    const { acknowledgements, calm } = this.cluster;
    this.release(id);
    const drawn = calm ? 0 : this.random();
    const nothing = { acknowledged: [], refused: [], extended: [] };
    const body = drawn > 0.75 && drawn < 0.9 ? this.answerTo(event.id) : undefined;
    if (body !== undefined) acknowledgements.sent(body);
    try {
      if (drawn < 0.9) {
        const place = await seat.settle({ ...nothing, acknowledged: [id], batch: body && { body } });
        if (body !== undefined && place !== undefined)
          this.cluster.defer(() => acknowledgements.acknowledged(body, place));
      } else await seat.settle({ ...nothing, refused: [drawn < 0.98 ? { id } : { id, parkedFor: 'chance' }] });
    } catch (error) {
      if (body !== undefined) this.cluster.defer(() => acknowledgements.rejected(body, error));
    }
    seat.grant(1);
  }

  /** Replays all parked events. Never rejects. After a failure, they may either stay parked or be replayed. */
  private async replay(stream: Stream): Promise<void> {
    let count = 0;
    try {
      await stream.consumers.unpark(GROUP, async ({ unparked, parked }) => {
        const end = stream.state.nextCounter - 1;
        const copies: CounterRange[] = [];
        for (const [first, last] of end === 0 ? [] : without([[1, end]], unparked)) {
          let lastCopy = 0;
          for await (const page of stream.parkedCopies(GROUP, [first, last], UNSLICED))
            lastCopy = page.at(-1)?.id.counter ?? lastCopy;
          if (lastCopy > 0) copies.push([first, lastCopy]);
        }
        // Include the parked events whose copies have been deleted, so that they no longer count as parked.
        count = parked;
        return { copies, count, lost: 0, isReplay: true };
      });
      this.cluster.figures.replays += count;
    } catch (error) {
      if (error instanceof FlotillaError) return;
      this.cluster.defer(() => {
        throw error;
      });
    }
  }

  private answerTo(parentId: Delivery['event']['id']): PackedBody {
    for (;;) {
      const body = packBody([{ namespace: RESPONSE_NAMESPACE, parentId, data: Buffer.from(`answer ${this.nonce++}`) }]);
      if (this.cluster.acknowledgements.isNew(body)) return body;
    }
  }

  private below(count: number): number {
    return Math.floor(this.random() * count);
  }
}
