import { type ActorId, assert, type Caller, FlotillaError, knownPermission, LIMITS } from '../../base/index.js';
import type { InboundRelay, OutboundRelay, RelayedCall, RelayOptions } from '../../peer/index.js';
import { permissionToProto } from '../../wire/index.js';

/** The way to other nodes. */
export interface Relay {
  /** The limit of streaming calls, each of which has a connection. Default: `LIMITS.relayedCalls`. */
  readonly connections?: number;
  /** HOST:PORT of a member. */
  addressOf(actor: ActorId): string | undefined;
  /** Throws NO_LEADER where there is no way to that node. */
  open(
    to: ActorId,
    call: RelayedCall,
    options: RelayOptions,
  ): Pick<OutboundRelay, 'receive' | 'send' | 'cancel' | 'hasGoneOut'>;
}

/** A call that this node has passed on. */
export interface OutboundCall extends Pick<OutboundRelay, 'receive' | 'cancel' | 'hasGoneOut'> {
  /**
   * What the client says further, with so many bytes of events in it. As `OutboundRelay.send`. Throws
   * TOO_MANY_REQUESTS where too much waits for the connections.
   */
  send(said: unknown, bytes: number): Promise<void> | undefined;
}

export interface NewCall {
  /** By which the other node knows it. */
  readonly name: string;
  readonly request: unknown;
}

interface Answering {
  readonly answer: (caller: Caller, relay: InboundRelay) => Promise<void>;
}

/**
 * Calls that this node has taken in and others answer, and those of other nodes that this one answers. Each has the
 * identity of its caller, who is authorized at both; none goes further than that.
 */
export class RelayedCalls {
  private readonly relay: Relay;
  private readonly answering = new Map<string, Answering>();
  /** Calls that other nodes are busy with, and those that last: reads, producers and members of groups. */
  private readonly passedOn = { calls: 0, lasting: 0 };
  /** Of batches that the connections have not taken. */
  private unsentBytes = 0;

  constructor(relay: Relay) {
    this.relay = relay;
  }

  /** What this node does when another one passes a call of that name on. */
  answerTo(name: string, answer: Answering['answer']): void {
    assert(!this.answering.has(name), `two calls are named ${name}`);
    this.answering.set(name, { answer });
  }

  /** Answers a call that another node has passed on. */
  async answer(relay: InboundRelay): Promise<void> {
    const { name, principal, permissions, accountRef } = relay.call;
    const answering = this.answering.get(name);
    if (answering === undefined)
      throw new FlotillaError('UPGRADE_NEEDED', `the leader does not support ${JSON.stringify(name)}: upgrade it`);
    const caller = { principal, permissions: permissions.map(knownPermission), via: relay.from };
    await answering.answer(accountRef === undefined ? caller : { accountRef, ...caller }, relay);
  }

  /** One question and one answer. */
  async ask(to: ActorId, caller: Caller, call: NewCall, signal?: AbortSignal): Promise<unknown> {
    let answer: { readonly is: unknown } | undefined;
    await this.open(to, caller, call, { isLasting: false, signal }).receive((is) => {
      answer = { is };
    });
    if (answer === undefined) throw new FlotillaError('OUTCOME_UNKNOWN', 'the leader has not answered');
    return answer.is;
  }

  open(to: ActorId, caller: Caller, call: NewCall, options: RelayOptions): OutboundCall {
    const { isLasting } = options;
    const kind = isLasting ? 'lasting' : 'calls';
    const limit = (isLasting ? this.relay.connections : undefined) ?? LIMITS.relayedCalls;
    if (this.passedOn[kind] >= limit) {
      const message = `this node is forwarding too many calls (its limit is ${limit}); use the leader`;
      throw new FlotillaError('TOO_MANY_REQUESTS', message, { leader: this.relay.addressOf(to) });
    }
    const { principal, accountRef } = caller;
    const permissions = caller.permissions.map(permissionToProto);
    const relay = this.relay.open(to, { ...call, principal, permissions, ...(accountRef && { accountRef }) }, options);
    this.passedOn[kind]++;
    let unsentBytes = 0;
    let isOver = false;
    const count = (bytes: number): void => {
      if (isOver) return;
      unsentBytes += bytes;
      this.unsentBytes += bytes;
    };
    return {
      send: (said, bytes) => {
        if (bytes > 0 && this.unsentBytes > 0 && this.unsentBytes + bytes > LIMITS.relayedBytes)
          throw new FlotillaError(
            'TOO_MANY_REQUESTS',
            'too many requests are waiting for the leader; nothing was done: try again',
          );
        count(bytes);
        return relay.send(said, () => count(-bytes));
      },
      hasGoneOut: () => relay.hasGoneOut(),
      cancel: () => relay.cancel(),
      receive: async (onAnswer) => {
        try {
          await relay.receive(onAnswer);
        } finally {
          this.passedOn[kind]--;
          count(-unsentBytes);
          isOver = true;
        }
      },
    };
  }
}

/** The failure of a call that had no effect in any case. */
export function asRetryable(error: unknown): unknown {
  if (!(error instanceof FlotillaError) || !error.uncertain || error.code === 'INTERNAL') return error;
  return new FlotillaError('NO_LEADER', 'the leader was lost before it answered: try again', { cause: error });
}
