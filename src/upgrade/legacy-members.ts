import type { Member, NodeInstance } from '../base/index.ts';
import type { Membership } from '../codecs/index.ts';

/**
 * Returns the members in a configuration of release 0.1.0a, which included addresses. Returns an empty array for a
 * later configuration.
 */
export function legacyMembersOf({ members }: Membership): Member[] {
  return members.filter(hasAddress).map(({ actor, instance, address }) => ({ actor, instance, address }));
}

function hasAddress(entry: NodeInstance): entry is Member {
  return 'address' in entry;
}
