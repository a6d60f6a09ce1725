import {
  type ActorId,
  assert,
  type Caller,
  FlotillaError,
  knownPermission,
  LIMITS,
  sourceOf,
} from '../../base/index.ts';
import { permissionToProto } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { InboundRelay, OutboundRelay, RelayedCall, RelayOptions } from '../../peer/index.ts';
import { CallerShares } from './caller-shares.ts';

/** The transport for forwarding calls to other nodes. */
export interface Relay {
  /** The maximum number of streaming calls, each of which uses a connection. Default: `LIMITS.relayedCalls`. */
  readonly connections?: number;
  /** Returns a member's address as HOST:PORT. */
  addressOf(actor: ActorId): string | undefined;
  /** Throws NO_LEADER if that node is unreachable. */
  open(
    to: ActorId,
    call: RelayedCall,
    options: RelayOptions,
  ): Pick<OutboundRelay, 'receive' | 'send' | 'cancel' | 'hasGoneOut'>;
}

/** A call that this node has forwarded. */
export interface OutboundCall extends Pick<OutboundRelay, 'receive' | 'cancel' | 'hasGoneOut'> {
  /**
   * Forwards another client message, which contains `bytes` bytes of events. See `OutboundRelay.send`. Throws
   * TOO_MANY_REQUESTS if too much unsent data is queued.
   */
  send(payload: unknown, bytes: number): Promise<void> | undefined;
}

export interface NewCall {
  /** The name under which the other node has registered its handler. */
  readonly name: string;
  readonly request: unknown;
}

/** Calls that wait for a job or for its result. Each has its own limit, to leave room for those that end the wait. */
const LONG_POLLS: ReadonlySet<string> = new Set([OPERATIONS.pull.relayName, OPERATIONS.awaitJob.relayName]);

/** Streaming calls are limited by their connections, so waits for results leave the rest of them to the workers. */
const WAITS_SHARE = 3 / 4;

type RelayHandler = (caller: Caller, relay: InboundRelay) => Promise<void>;

/**
 * Forwards calls to other nodes and handles the calls that they forward. Each call carries the caller's identity, is
 * authorized on both nodes, and is forwarded at most once.
 */
export class RelayedCalls {
  private readonly relay: Relay;
  private readonly handlers = new Map<string, RelayHandler>();
  /** The number of forwarded calls in flight, by `limitOf`. */
  private readonly forwarded = new Map<string, CallerShares>();
  /** The size of the batches that have not been written to a connection yet. */
  private readonly unsentBytes = new CallerShares();

  constructor(relay: Relay) {
    this.relay = relay;
  }

  /** Registers the handler for forwarded calls with this name. */
  register(name: string, answer: RelayHandler): void {
    assert(!this.handlers.has(name), `two calls are named ${name}`);
    this.handlers.set(name, answer);
  }

  /** Handles a call forwarded by another node. */
  async answer(relay: InboundRelay): Promise<void> {
    const { name, principal, permissions, accountRef, clientId } = relay.call;
    const handler = this.handlers.get(name);
    if (handler === undefined)
      throw new FlotillaError('UPGRADE_NEEDED', `the leader does not support ${JSON.stringify(name)}: upgrade it`);
    const caller = {
      principal,
      permissions: permissions.map(knownPermission),
      via: relay.from,
      ...(clientId && { clientId }),
    };
    return handler(accountRef === undefined ? caller : { accountRef, ...caller }, relay);
  }

  /** Makes a unary call to another node. */
  async call(to: ActorId, caller: Caller, call: NewCall, signal?: AbortSignal): Promise<unknown> {
    let answer: { readonly is: unknown } | undefined;
    await this.open(to, caller, call, { isLasting: false, signal }).receive((is) => {
      answer = { is };
    });
    if (answer === undefined) throw new FlotillaError('OUTCOME_UNKNOWN', 'the leader has not answered');
    return answer.is;
  }

  open(to: ActorId, caller: Caller, call: NewCall, options: RelayOptions): OutboundCall {
    const { kind, limit } = this.limitOf(call, options);
    const forwarded = this.forwarded.getOrInsertComputed(kind, () => new CallerShares());
    if (!forwarded.admits(caller, 1, limit)) {
      const message = `this node is forwarding too many calls (its limit is ${limit}); use the leader`;
      throw new FlotillaError('TOO_MANY_REQUESTS', message, { leader: this.relay.addressOf(to) });
    }
    const { principal, accountRef } = caller;
    const permissions = caller.permissions.map(permissionToProto);
    const relay = this.relay.open(
      to,
      { ...call, principal, permissions, clientId: sourceOf(caller), ...(accountRef && { accountRef }) },
      options,
    );
    forwarded.add(caller, 1);
    let unsentBytes = 0;
    let isOver = false;
    const count = (bytes: number): void => {
      if (isOver) return;
      unsentBytes += bytes;
      this.unsentBytes.add(caller, bytes);
    };
    return {
      send: (payload, bytes) => {
        if (bytes > 0 && !this.unsentBytes.admits(caller, bytes, LIMITS.relayedBytes))
          throw new FlotillaError(
            'TOO_MANY_REQUESTS',
            'too many requests are waiting for the leader; nothing was done: try again',
          );
        count(bytes);
        return relay.send(payload, () => count(-bytes));
      },
      hasGoneOut: () => relay.hasGoneOut(),
      cancel: () => relay.cancel(),
      receive: async (onAnswer) => {
        try {
          await relay.receive(onAnswer);
        } finally {
          forwarded.add(caller, -1);
          count(-unsentBytes);
          isOver = true;
        }
      },
    };
  }

  private limitOf({ name }: NewCall, { isLasting }: RelayOptions): { readonly kind: string; readonly limit: number } {
    if (!isLasting) return { kind: LONG_POLLS.has(name) ? name : 'unary', limit: LIMITS.relayedCalls };
    const { connections = LIMITS.relayedCalls } = this.relay;
    const share = name === OPERATIONS.waitForJobs.relayName ? WAITS_SHARE : 1;
    return { kind: 'streaming', limit: Math.floor(share * connections) };
  }
}

/** Converts an error with an unknown outcome to a retryable NO_LEADER. Use only for calls without side effects. */
export function asRetryable(error: unknown): unknown {
  if (!(error instanceof FlotillaError) || !error.uncertain || error.code === 'INTERNAL') return error;
  return new FlotillaError('NO_LEADER', 'the leader was lost before it answered: try again', { cause: error });
}
