import { type ActorId, type Caller, DroppingQueue, FlotillaError, LIMITS, unrestricted } from '../../base/index.js';
import type { NonDurableBatch, Stream } from '../../stream/index.js';
import type { Calls } from '../routing/calls.js';
import type { LeaderCall } from '../routing/leader-calls.js';
import { knownStream, NoLocalReplicaError, type Streams } from '../streams/streams.js';
import { type AppendAdmission, countEvents, type NonDurableRequest } from './append-admission.js';

/** Between nodes. */
const HAND = 'events.hand';

/** Events for those who listen to a stream at a node. */
interface Handed extends NonDurableBatch {
  readonly stream: string;
}

/** What a batch takes in a message beside its body, about. */
const BATCH_OVERHEAD_BYTES = 256;

/**
 * Events that are not stored go to the stream's leader, which hands them to those who listen at any node with the
 * stream. So those of one producer keep their order, as long as the leader stays and one is answered before the next.
 */
export class NonDurableEvents {
  private readonly options: NonDurableEventsOptions;
  private readonly publishAtLeader: LeaderCall<Pick<Handed, 'stream' | 'body'>, number>;
  private readonly others = new Map<ActorId, OtherNode>();

  constructor(options: NonDurableEventsOptions) {
    const { leader, relayed } = options.calls;
    this.options = options;
    this.publishAtLeader = leader.define({
      name: 'events.publish',
      action: 'append',
      run: (stream, { stream: name, body }) => this.handToAll(stream, name, body),
    });
    relayed.answerTo(HAND, async (_, relay) => {
      const taken: boolean[] = [];
      for (const handed of relay.call.request as readonly Handed[]) taken.push(await this.handHere(handed));
      await relay.send(taken);
    });
  }

  /** Resolves with the number of nodes at which somebody listens that wanted one of the events. */
  async publish(caller: Caller, request: NonDurableRequest): Promise<number> {
    const { intake } = this.options;
    intake.requireOpen();
    countEvents(caller, request.content);
    const body = intake.takeNonDurable(caller, request);
    return await this.publishAtLeader(caller, { stream: request.stream, body });
  }

  private async handToAll(stream: Stream, name: string, body: NonDurableBatch['body']): Promise<number> {
    const { self, membership } = stream.group;
    const batch = await stream.checkNonDurable(body);
    // Here it may be refused: nobody has heard of it then.
    const isTakenHere = await stream.listeners.hand(batch);
    const others = membership.members.filter(({ actor }) => actor !== self);
    const taken = await Promise.all(
      others.map(({ actor }) => this.other(self, actor).hand({ ...batch, stream: name })),
    );
    return [isTakenHere, ...taken].filter(Boolean).length;
  }

  /** Batches of several streams come in one call: a replica that does not serve yet must not fail the others. */
  private async handHere({ stream, ...batch }: Handed): Promise<boolean> {
    try {
      return (await knownStream(this.options.streams, stream)?.listeners.hand(batch)) === true;
    } catch (error) {
      if (error instanceof NoLocalReplicaError) return false;
      throw error;
    }
  }

  private other(self: ActorId, actor: ActorId): OtherNode {
    const known = this.others.get(actor);
    if (known !== undefined) return known;
    const caller = unrestricted(`actor ${self}`);
    const other = new OtherNode(async (request) => {
      const signal = AbortSignal.timeout(LIMITS.hearingMs);
      return (await this.options.calls.relayed.ask(actor, caller, { name: HAND, request }, signal)) as boolean[];
    });
    this.others.set(actor, other);
    return other;
  }
}

export interface NonDurableEventsOptions {
  readonly streams: Streams;
  readonly intake: AppendAdmission;
  readonly calls: Pick<Calls, 'leader' | 'relayed'>;
}

interface Waiting {
  readonly batch: Handed;
  readonly settle: (isTaken: boolean) => void;
}

/** The way to those who listen at another node. While some batches are on it others wait, and go together then. */
class OtherNode {
  private readonly ask: (batches: readonly Handed[]) => Promise<readonly boolean[]>;
  private readonly waiting = new DroppingQueue<Waiting>(LIMITS.unheardBytes);
  private isAsked = false;

  constructor(ask: OtherNode['ask']) {
    this.ask = ask;
  }

  /** Resolves with whether the node took it for somebody; not one that can't be reached, or is too slow. */
  hand(batch: Handed): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const bytes = batch.body.body.byteLength + BATCH_OVERHEAD_BYTES;
      for (const { settle } of this.waiting.push({ batch, settle: resolve }, bytes)) settle(false);
      if (!this.isAsked) this.handAll().catch(reject);
    });
  }

  private async handAll(): Promise<void> {
    this.isAsked = true;
    try {
      while (!this.waiting.isEmpty) {
        const some = this.waiting.drain();
        const taken = await this.askFor(some.map(({ batch }) => batch));
        for (const [position, { settle }] of some.entries()) settle(taken[position] === true);
      }
    } finally {
      this.isAsked = false;
    }
  }

  private async askFor(batches: readonly Handed[]): Promise<readonly boolean[]> {
    try {
      return await this.ask(batches);
    } catch (error) {
      if (error instanceof FlotillaError) return [];
      throw error;
    }
  }
}
