import { type ActorId, actorId, FlotillaError, LIMITS, type Seat } from '../base/index.js';
import type { CallContext } from '../rpc/index.js';
import { formatVersions, parseVersions, type VersionRange } from '../wire/index.js';

/** The connections that a node dials to each peer: small messages must not queue behind appends. */
export type LinkKind = 'control' | 'bulk';

/** The caller's word about itself; opens every stream between nodes. */
export interface Hello {
  readonly clusterId: string;
  readonly actor: ActorId;
  readonly instance: string;
  /** HOST:PORT where the caller can be dialled. */
  readonly address: string;
  /** Counts the node's starts, durably. */
  readonly bootCounter: number;
  /** Random ids of its latest starts, this one's last. */
  readonly boots: readonly string[];
  /** They begin with the cluster's active version. */
  readonly versions: VersionRange;
  readonly link: LinkKind;
  /** The node that the caller looks for: an address may lead to another, even to the caller itself. */
  readonly wanted: Seat;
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

/** Reads the caller's hello. Throws FOREIGN_NODE where it is none, or can't be read. */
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

/** Whether it has the form of what others can dial. */
export function isAddress(text: string): boolean {
  return /^\S{1,300}:\d{1,5}$/.test(text);
}

export interface Boot {
  /** Counted durably by the node itself. */
  readonly bootCounter: number;
  /** Random. */
  readonly bootId: string;
}

/**
 * Throws FOREIGN_NODE where the caller looks for another cluster or node than this, and UPGRADE_NEEDED where the caller
 * or this node is too old to talk to the other. It has proved nothing yet.
 */
export function checkAddressee(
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
 * Throws ROLLED_BACK where the caller's data is older than it was when it was last seen. A folder that was put back
 * counts its starts on from an older number, so that the start that was seen here is ahead of it, or is another one of
 * that number. Throws FOREIGN_NODE where it can't have been started as often as it says.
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

/** Throws UPGRADE_NEEDED, with which node has to be upgraded, where `peer` and this node have no version in common. */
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
