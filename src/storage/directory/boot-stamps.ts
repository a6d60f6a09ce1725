import type { NodeIdentity } from './node-files.ts';

/*
 * Detects files that were replaced with older copies. Each boot (start of the node) writes its boot number, the stamp,
 * into the files whose older versions would otherwise look valid. It then records in the identity file that it has done
 * so. A file with a lower stamp is a copy from before that boot.
 */

export type Boots = Pick<NodeIdentity, 'bootCounter' | 'stampedBoot' | 'trackedBoot' | 'expectedFiles'>;

/** Returns the identity to store once the current boot has stamped every file. */
export function withStamps(identity: NodeIdentity): NodeIdentity {
  return { ...identity, stampedBoot: identity.bootCounter, trackedBoot: identity.bootCounter };
}

/** Whether every file must have a stamp. Releases before 0.3.0 stamp only the hard state. */
export function areStampsRequired(boots: Boots | undefined): boolean {
  return boots?.trackedBoot !== undefined && boots.trackedBoot === boots.bootCounter;
}

/** Returns a description of the problem if a file stamped by `boot` is outdated, or undefined if it is current. */
export function describeOutdated(boot: number, stampedBoot = 0): string | undefined {
  if (boot >= stampedBoot) return undefined;
  return `an outdated copy: it predates boot ${stampedBoot} of this node, and later writes may be lost`;
}
