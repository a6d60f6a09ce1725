import { type ActorId, actorId, FlotillaError, LIMITS, type NodeInstance, OLDEST_SUPPORTED } from '../base/index.ts';
import { formatVersions, parseVersions, type VersionRange } from '../codecs/index.ts';
import type { CallContext } from '../grpc-transport/index.ts';
import { BASELINE } from '../operations/index.ts';

/** The two connections that a node opens to each peer, so that small messages do not queue behind appends. */
export type LinkKind = 'control' | 'bulk';

export interface BootHistory {
  /** The durable count of the node's boots, at least 1. */
  readonly bootCounter: number;
  /** The random ids of its recent boots, the current one last. */
  readonly boots: readonly string[];
}

type Headers = Pick<CallContext, 'metadata'>;

/** The caller's description of itself, sent at the start of every stream between nodes. */
export interface Hello extends BootHistory {
  readonly clusterId: string;
  readonly actor: ActorId;
  readonly instance: string;
  /** The caller's advertised HOST:PORT. */
  readonly address: string;
  /** The latest boots of other members that the caller has accepted, by instance. Absent in a probe or a relay. */
  readonly seenBoots?: ReadonlyMap<string, Boot> | undefined;
  /** The supported protocol versions, starting at the cluster's active version. */
  readonly versions: VersionRange;
  readonly link: LinkKind;
  /** The intended receiver. An address may lead to another node, or even back to the caller. */
  readonly wanted: NodeInstance;
}

/** The fields that the handshake signs. Both sides must sign exactly the same ones. */
export function helloMetadata(hello: Hello): Record<string, string> {
  return {
    'flotilla-cluster': hello.clusterId,
    'flotilla-actor': String(hello.actor),
    'flotilla-instance': hello.instance,
    'flotilla-address': hello.address,
    ...bootMetadata(hello),
    'flotilla-protocol': formatVersions(hello.versions),
    'flotilla-features': '',
    'flotilla-link': hello.link,
    'flotilla-wanted-actor': String(hello.wanted.actor),
    'flotilla-wanted-instance': hello.wanted.instance,
  };
}

export function bootMetadata({ bootCounter, boots }: BootHistory): Record<string, string> {
  return { 'flotilla-boot': String(bootCounter), 'flotilla-boot-ids': boots.join(',') };
}

/** Throws FOREIGN_NODE if the history is missing or malformed. */
export function readBootHistory(headers: Headers): BootHistory {
  return { bootCounter: wholeNumber(headers, 'flotilla-boot', Number.MAX_SAFE_INTEGER), boots: bootIds(headers) };
}

export function seenBootsMetadata({ seenBoots }: Hello): Record<string, string> {
  if (seenBoots === undefined) return {};
  const entries = [...seenBoots].map(([instance, { bootCounter, bootId }]) => `${instance}:${bootCounter}:${bootId}`);
  return { 'flotilla-seen-boots': entries.slice(0, LIMITS.bootsRemembered).join(',') };
}

function readSeenBoots(headers: Headers): Hello['seenBoots'] {
  const text = headers.metadata('flotilla-seen-boots');
  if (text === undefined) return undefined;
  const entries = [...text.matchAll(/([0-9a-f]{32}):(\d{1,15}):([0-9a-f]{16})/g)];
  return new Map(
    entries.map(([, instance = '', count, bootId = '']) => [instance, { bootCounter: Number(count), bootId }]),
  );
}

/** Parses the caller's hello. Throws FOREIGN_NODE if it is missing or malformed. */
export function readHello(call: CallContext): Hello {
  const versions = parseVersions(call.metadata('flotilla-protocol') ?? '');
  if (versions === undefined) throw foreign('the caller is not a Flotilla node: it sent no protocol version');
  const link = call.metadata('flotilla-link');
  if (link !== 'control' && link !== 'bulk') throw foreign('the caller did not specify a link type');
  const address = call.metadata('flotilla-address') ?? '';
  if (!isAddress(address)) throw foreign(`the caller advertises the invalid address ${JSON.stringify(address)}`);
  return {
    clusterId: call.metadata('flotilla-cluster') ?? '',
    actor: actorId(wholeNumber(call, 'flotilla-actor', LIMITS.actorIdMax)),
    instance: call.metadata('flotilla-instance') ?? '',
    address,
    ...readBootHistory(call),
    seenBoots: readSeenBoots(call),
    versions,
    link,
    wanted: {
      actor: actorId(wholeNumber(call, 'flotilla-wanted-actor', LIMITS.actorIdMax)),
      instance: call.metadata('flotilla-wanted-instance') ?? '',
    },
  };
}

/** Whether `text` has the form HOST:PORT. */
export function isAddress(text: string): boolean {
  return /^\S{1,300}:\d{1,5}$/.test(text);
}

export interface Boot {
  /** The node's own durable count of its boots. */
  readonly bootCounter: number;
  /** A random id for this boot. */
  readonly bootId: string;
}

/** Durably records the latest boot seen of each other node. */
export interface BootRegistry {
  /** Returns undefined if no boot of this instance has been seen. */
  lastBoot(instance: string): Boot | undefined;
  /** Resolves when the boot is durably recorded. */
  recordBoot(instance: string, boot: Boot): Promise<void>;
}

export function latestBoot({ bootCounter, boots }: BootHistory): Boot {
  return { bootCounter, bootId: boots.at(-1) ?? '' };
}

/** Whether `boot` is in the history, or is too old for the history to contradict it. */
export function includesBoot({ bootCounter, boots }: BootHistory, boot: Boot): boolean {
  const id = boots.at(boot.bootCounter - bootCounter - 1);
  return bootCounter >= boot.bootCounter && (id === undefined || id === boot.bootId);
}

/**
 * Throws FOREIGN_NODE if the caller wants another cluster or node, and UPGRADE_NEEDED if the two nodes have no version
 * in common. The caller is not authenticated yet.
 */
export function checkRecipient(
  hello: Hello,
  { clusterId, actor, instance, versions }: Pick<Hello, 'clusterId' | 'actor' | 'instance' | 'versions'>,
): void {
  if (hello.clusterId !== clusterId)
    throw foreign(`actor ${hello.actor} belongs to cluster ${hello.clusterId}, this node to ${clusterId}`);
  const { wanted } = hello;
  if (wanted.actor !== actor || wanted.instance !== instance)
    throw foreign(
      `actor ${hello.actor} expected actor ${wanted.actor} at this address, but this is actor ` +
        `${actor}${wanted.actor === actor ? ' on another data directory' : ''}; check the peer addresses`,
    );
  requireCommonVersion(`actor ${hello.actor}`, hello.versions, versions);
}

/**
 * Throws ROLLED_BACK if the caller's data is older than when it was last seen. A restored data directory resumes from
 * an older boot count, so the last boot seen here either has a higher number or has a different id. Throws FOREIGN_NODE
 * if the boot count is implausibly high.
 */
export function requireLaterBoot(hello: Pick<Hello, 'actor' | 'bootCounter' | 'boots'>, lastBoot: Boot): void {
  const { actor, bootCounter } = hello;
  if (bootCounter > lastBoot.bootCounter + LIMITS.longestJump)
    throw foreign(`actor ${actor} reports boot count ${bootCounter}, which can't follow ${lastBoot.bootCounter}`);
  if (includesBoot(hello, lastBoot)) return;
  throw new FlotillaError(
    'ROLLED_BACK',
    `actor ${actor} reports boot count ${bootCounter}, but its data has no record of boot ` +
      `${lastBoot.bootCounter}, which this node has seen: its disk was rolled back and it may have lost ` +
      'votes or entries; it must not rejoin with this data',
  );
}

/** The refusal of nodes that cannot activate the baseline version. */
export function unsupportedRelease(nodes: string): string {
  const { release } = OLDEST_SUPPORTED;
  return (
    `a release before ${release} runs on ${nodes}, and cannot share a cluster with a release after it. Either ` +
    `upgrade every node to ${release} first, or stop all nodes and then start each with the new release`
  );
}

/** Throws UPGRADE_NEEDED, naming the node to upgrade, if `peer` and this node have no version in common. */
export function requireCommonVersion(peer: string, theirs: VersionRange, ours: VersionRange): void {
  if (theirs.highest < BASELINE.version) throw new FlotillaError('UPGRADE_NEEDED', unsupportedRelease(peer));
  const they = `${peer} speaks protocol ${formatVersions(theirs)}`;
  const tooOld = (why: string): FlotillaError => new FlotillaError('UPGRADE_NEEDED', `${they}, and ${why}`);
  if (theirs.highest < ours.lowest) throw tooOld(`version ${ours.lowest} is active in this cluster: upgrade ${peer}`);
  if (ours.highest < theirs.lowest) throw tooOld(`this node ${formatVersions(ours)}: upgrade this node`);
}

function wholeNumber(call: Headers, key: string, max: number): number {
  const text = call.metadata(key) ?? '';
  const value = Number(text);
  if (!/^\d{1,16}$/.test(text) || value < 1 || value > max)
    throw foreign(`${key}: ${JSON.stringify(text)} is not a number from 1 to ${max}`);
  return value;
}

function bootIds(call: Headers): string[] {
  const ids = (call.metadata('flotilla-boot-ids') ?? '').split(',');
  const valid = ids.length <= LIMITS.bootsRemembered && ids.every((id) => /^[0-9a-f]{16}$/.test(id));
  if (!valid) throw foreign('flotilla-boot-ids: is not a valid list of boot ids');
  return ids;
}

export function foreign(message: string): FlotillaError {
  return new FlotillaError('FOREIGN_NODE', message);
}
