import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import {
  actorId,
  counter,
  FlotillaError,
  groupId,
  logIndex,
  type Member,
  term,
  type Voucher,
} from '../../src/base/index.ts';
import {
  EMPTY_LOG_TAIL,
  type LogRecord,
  NodeKey,
  type PackedBody,
  proto,
  SUPPORTED_VERSIONS,
  sealRecord,
  tailAfter,
  type VersionRange,
} from '../../src/codecs/index.ts';
import { RpcServer } from '../../src/grpc-transport/server.ts';
import { type BootRegistry, PeerLinks, type RelayHandler } from '../../src/peer/index.ts';
import type { Message } from '../../src/raft/index.ts';
import type { LinkState, Logger } from '../../src/raft-group/index.ts';
import type { PeerEvents } from '../../src/stream/index.ts';
import { freePorts } from '../support/processes/free-ports.ts';
import { DEADLINE_MS } from '../support/until.ts';

export const GROUP = groupId(1);
export const CLUSTER = 'c'.repeat(32);

export const silentLogger: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
};

/** Returns a logger that records the messages of one level. */
export function recordingLogger(level: keyof Logger): { readonly logger: Logger; readonly lines: string[] } {
  const lines: string[] = [];
  const logger = { ...silentLogger, [level]: (_fields: unknown, message: string) => lines.push(message) };
  return { logger, lines };
}

/** Polls until `condition` holds. After `timeoutMs`, fails with a message that includes `what`. */
export async function until(condition: () => boolean, what: string, timeoutMs = DEADLINE_MS): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!condition()) {
    assert.ok(performance.now() < deadline, `timed out after ${timeoutMs} ms waiting until ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

export interface TestNode {
  readonly member: Member;
  readonly links: PeerLinks;
  readonly received: { readonly from: number; readonly message: Message; readonly records: readonly LogRecord[] }[];
  readonly linkStates: { readonly peer: number; readonly state: LinkState; readonly atMs: number }[];
  readonly internalErrors: unknown[];
  readonly fatal: FlotillaError[];
  /** Closes the links and the server immediately, to simulate SIGKILL in-process. */
  kill(): Promise<void>;
}

export interface TestNodeOptions {
  readonly members: readonly Member[];
  readonly self: Member;
  /** Default: the port of `self`. */
  readonly port?: number;
  readonly clusterId?: string;
  readonly former?: readonly string[];
  readonly bootCounter?: number;
  readonly boots?: readonly string[];
  readonly memory?: BootRegistry;
  /** Default: the key that its instance was derived from. */
  readonly key?: NodeKey;
  readonly vouchers?: readonly Voucher[];
  /** Default: resolves, as if a majority had confirmed the node's membership state. */
  readonly confirmed?: () => Promise<unknown>;
  readonly checkBody?: (body: PackedBody) => Promise<void> | void;
  readonly onFetchIndex?: PeerEvents['onFetchIndex'];
  readonly onFetch?: PeerEvents['onFetch'];
  readonly versions?: VersionRange;
  readonly logger?: Logger;
  readonly onForward?: PeerEvents['onForward'];
  readonly onRelay?: RelayHandler;
  readonly onMessage?: PeerEvents['onMessage'];
  readonly configuredNode?: PeerEvents['configuredNode'];
  readonly onHeard?: PeerEvents['onHeard'];
  readonly onClock?: PeerEvents['onClock'];
  /** Called when a peer opens a Deliver stream, before authentication. */
  readonly onCall?: () => void;
  readonly addMember?: Parameters<PeerLinks['server']['join']>[2];
}

const NO_INTRODUCTION = {
  clusterId: '',
  clusterMembers: [],
  peerAddresses: [],
  known: [],
  promised: [],
  protocolVersion: 1,
  highestVersion: 1,
  withoutAddresses: [],
  migratedKeys: [],
};

const keys = new Map<string, NodeKey>();

/** Generates a key and returns its instance id. {@link keyOf} returns the key. */
export function newInstance(): string {
  const key = NodeKey.generate();
  keys.set(key.instance, key);
  return key.instance;
}

export function keyOf({ instance }: Pick<Member, 'instance'>): NodeKey {
  const key = keys.get(instance);
  assert.ok(key !== undefined, `the key of ${instance} is known`);
  return key;
}

/** An in-memory `BootRegistry`. */
export class RememberedBoots implements BootRegistry {
  private readonly boots = new Map<string, ReturnType<BootRegistry['lastBoot']>>();

  lastBoot(instance: string): ReturnType<BootRegistry['lastBoot']> {
    return this.boots.get(instance);
  }

  async recordBoot(...[instance, boot]: Parameters<BootRegistry['recordBoot']>): Promise<void> {
    this.boots.set(instance, boot);
  }
}

export async function startNode(context: TestContext, options: TestNodeOptions): Promise<TestNode> {
  const received: { from: number; message: Message; records: readonly LogRecord[] }[] = [];
  const linkStates: { peer: number; state: LinkState; atMs: number }[] = [];
  const internalErrors: unknown[] = [];
  const fatal: FlotillaError[] = [];
  const links = new PeerLinks({
    clusterId: options.clusterId ?? CLUSTER,
    self: options.self,
    bootCounter: options.bootCounter ?? 1,
    boots: options.boots ?? ['0123456789abcdef'],
    memory: options.memory ?? new RememberedBoots(),
    key: options.key ?? keyOf(options.self),
    checkBody: options.checkBody ?? (() => undefined),
    members: options.members,
    former: options.former ?? [],
    membership: {
      vouchers: () => options.vouchers ?? [],
      confirmed: options.confirmed ?? (async () => undefined),
      versions: () => options.versions ?? SUPPORTED_VERSIONS,
    },
    events: {
      onMessage:
        options.onMessage ?? ((from, _group, message, records) => void received.push({ from, message, records })),
      onForward:
        options.onForward ??
        (async () => ({ firstCounter: counter(1), actor: actorId(1), index: logIndex(1), term: term(1) })),
      onFetchIndex: options.onFetchIndex ?? (async () => ({ runs: [], content: new Uint8Array(0) })),
      onFetch: options.onFetch ?? (async () => []),
      onCopy: () => Readable.from([]),
      onClock: options.onClock ?? (() => undefined),
      configuredNode: options.configuredNode ?? (() => undefined),
      onHeard: options.onHeard ?? (() => undefined),
      onLink: (peer, state) => void linkStates.push({ peer, state, atMs: performance.now() }),
    },
    onCaller: () => undefined,
    onFatal: (error) => void fatal.push(error),
    logger: options.logger ?? silentLogger,
  });
  const server = new RpcServer({ onInternalError: (error) => internalErrors.push(error) });
  server.add(proto.PeerServiceDefinition, {
    introduce: async () => ({
      ...NO_INTRODUCTION,
      self: { actorId: options.self.actor, instanceId: options.self.instance, address: options.self.address },
    }),
    join: (stream, call) =>
      links.server.join(
        stream,
        call,
        options.addMember ?? (() => Promise.reject(new FlotillaError('NOT_READY', 'no node joins in this test'))),
      ),
    deliver: (stream, call) => {
      options.onCall?.();
      return links.server.deliver(stream, call);
    },
    forward: (stream, call) => links.server.forward(stream, call),
    relay: (stream, call) =>
      links.server.relay(stream, call, options.onRelay ?? (() => Promise.reject(new Error('nothing is relayed here')))),
    fetchIndex: (stream, call) => links.server.fetchIndex(stream, call),
    fetchRecords: (stream, call) => links.server.fetchRecords(stream, call),
  });
  await server.listen('127.0.0.1', options.port ?? portOf(options.self));
  let killed = false;
  const kill = async (): Promise<void> => {
    if (killed) return;
    killed = true;
    await links.close();
    await server.close(0);
  };
  context.after(kill);
  links.start();
  return { member: options.self, links, received, linkStates, internalErrors, fatal, kill };
}

/** Waits until both the control and the bulk connection to a peer are open. Sends an empty append as a probe. */
export async function linked(node: TestNode, peer: Member): Promise<void> {
  const isOpen = (): boolean => node.links.states().get(peer.actor) === 'open';
  await until(
    () => isOpen() && node.links.send(peer.actor, GROUP, makeAppend(0).message, []),
    `actor ${node.member.actor} is linked to ${peer.actor}`,
  );
}

/** Creates members on ports that are reserved for this test. */
export async function makeMembers(count: number): Promise<Member[]> {
  const ports = await freePorts(count);
  return ports.map((port, index) => ({
    actor: actorId(index + 1),
    instance: newInstance(),
    address: `127.0.0.1:${port}`,
  }));
}

export function portOf(member: Member): number {
  return Number(member.address.split(':')[1]);
}

export const heartbeat = (round: number): Message => ({
  type: 'heartbeat',
  term: term(1),
  commitIndex: logIndex(0),
  round,
  quiesce: false,
});

/** Builds `count` consecutive event records from index 1, and the append that carries them. */
export function makeAppend(
  count: number,
  payloadBytes = 100,
): { readonly message: Message; readonly records: LogRecord[] } {
  const records: LogRecord[] = [];
  let tail = EMPTY_LOG_TAIL;
  for (let n = 0; n < count; n++) {
    const record = sealRecord(tail, { kind: 'events', term: term(1), eventCount: 1, payloadBytes }, (payload) =>
      payload.fill(n),
    );
    records.push(record);
    tail = tailAfter(record);
  }
  const entries = records.map(({ index, bytes }) => ({
    index,
    term: term(1),
    bytes: bytes.byteLength,
    holdsEvents: true as const,
  }));
  return {
    message: {
      type: 'append',
      term: term(1),
      previousIndex: logIndex(0),
      previousTerm: term(0),
      commitIndex: logIndex(0),
      entries,
    },
    records,
  };
}

/** Starts two nodes, waits until they are linked, and clears the second node's received messages. */
export async function pair(context: TestContext, second: Partial<TestNodeOptions> = {}) {
  const members = await makeMembers(2);
  const [one, two] = members;
  assert.ok(one !== undefined && two !== undefined);
  const a = await startNode(context, { members, self: one });
  const b = await startNode(context, { members, self: two, ...second });
  await linked(a, two);
  await linked(b, one);
  b.received.length = 0;
  return { members, one, two, a, b };
}
