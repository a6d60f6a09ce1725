import { type ActorId, actorId, FlotillaError, LIMITS, type NodeInstance } from '../base/index.js';
import type { CallContext } from '../rpc/index.js';
import { formatVersions, parseVersions, type VersionRange } from '../wire/index.js';

/** The two connections that a node opens to each peer, so that small messages do not queue behind appends. */
export type LinkKind = 'control' | 'bulk';

/** The caller's description of itself, sent at the start of every stream between nodes. */
export interface Hello {
  readonly clusterId: string;
  readonly actor: ActorId;
  readonly instance: string;
  /** The caller's advertised HOST:PORT. */
  readonly address: string;
  /** The durable count of the node's boots. */
  readonly bootCounter: number;
  /** The random ids of its recent boots, the current one last. */
  readonly boots: readonly string[];
  /** The supported protocol versions, starting at the cluster's active version. */
  readonly versions: VersionRange;
  readonly link: LinkKind;
  /** The intended receiver. An address may lead to another node, or even back to the caller. */
  readonly wanted: NodeInstance;
}

export function helloMetadata(hello: Hello): Record<string, string> {
  return {
    'flotilla-cluster': hello.clusterId,
    'flotilla-actor': String(hello.actor),
    'flotilla-instance': hello.instance,
    'flotilla-address': hello.address,
    'flotilla-boot': String(hello.bootCounter),
    'flotilla-boot-ids': hello.boots.join(','),
    'flotilla-protocol': formatVersions(hello.versions),
    'flotilla-features': '',
    'flotilla-link': hello.link,
    'flotilla-wanted-actor': String(hello.wanted.actor),
    'flotilla-wanted-instance': hello.wanted.instance,
  };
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
    bootCounter: wholeNumber(call, 'flotilla-boot', Number.MAX_SAFE_INTEGER),
    boots: bootIds(call),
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
  const { actor, bootCounter, boots } = hello;
  if (bootCounter > lastBoot.bootCounter + LIMITS.longestJump)
    throw foreign(`actor ${actor} reports boot count ${bootCounter}, which can't follow ${lastBoot.bootCounter}`);
  const seen = boots.at(lastBoot.bootCounter - bootCounter - 1);
  if (bootCounter >= lastBoot.bootCounter && (seen === undefined || seen === lastBoot.bootId)) return;
  throw new FlotillaError(
    'ROLLED_BACK',
    `actor ${actor} reports boot count ${bootCounter}, but its data has no record of boot ` +
      `${lastBoot.bootCounter}, which this node has seen: its disk was rolled back and it may have lost ` +
      'votes or entries; it must not rejoin with this data',
  );
}

/** Throws UPGRADE_NEEDED, naming the node to upgrade, if `peer` and this node have no version in common. */
export function requireCommonVersion(peer: string, theirs: VersionRange, ours: VersionRange): void {
  const they = `${peer} speaks protocol ${formatVersions(theirs)}`;
  const tooOld = (why: string): FlotillaError => new FlotillaError('UPGRADE_NEEDED', `${they}, and ${why}`);
  if (theirs.highest < ours.lowest) throw tooOld(`version ${ours.lowest} is active in this cluster: upgrade ${peer}`);
  if (ours.highest < theirs.lowest) throw tooOld(`this node ${formatVersions(ours)}: upgrade this node`);
}

function wholeNumber(call: CallContext, key: string, max: number): number {
  const text = call.metadata(key) ?? '';
  const value = Number(text);
  if (!/^\d{1,16}$/.test(text) || value < 1 || value > max)
    throw foreign(`${key}: ${JSON.stringify(text)} is not a number from 1 to ${max}`);
  return value;
}

function bootIds(call: CallContext): string[] {
  const ids = (call.metadata('flotilla-boot-ids') ?? '').split(',');
  const valid = ids.length <= LIMITS.bootsRemembered && ids.every((id) => /^[0-9a-f]{16}$/.test(id));
  if (!valid) throw foreign('flotilla-boot-ids: is not a valid list of boot ids');
  return ids;
}

export function foreign(message: string): FlotillaError {
  return new FlotillaError('FOREIGN_NODE', message);
}
