/** Authenticated links between nodes, peer discovery and cluster formation. */

export { type DiscoveryClient, meet, PeerDiscovery, RpcDiscoveryClient } from './discovery.js';
export { Formation, type FormationOptions, type FormationStore } from './formation.js';
export type { Founded, Predecessor } from './founding.js';
export { CallerHandshake } from './handshake.js';
export { type BootMemory, InboundStreams } from './inbound-streams.js';
export { PeerLinks, type PeerLinksOptions } from './links.js';
export { MigratedKeys } from './migrated-keys.js';
export { mayHear, mayTell } from './peer.js';
export type { AnswerRelayed, InboundRelay, OutboundRelay, RelayedCall, RelayOptions } from './relay.js';
