/** Authenticated links between nodes, peer discovery and cluster formation. */

export { copyError, isCopyError } from './copies.js';
export { type DiscoveryClient, fetchIntroduction, PeerDiscovery, RpcDiscoveryClient } from './discovery.js';
export { Formation, type FormationOptions, type FormationStore } from './formation.js';
export type { Founded, Predecessor } from './founding.js';
export { CallerHandshake } from './handshake.js';
export { type BootRegistry, unsupportedRelease } from './hello.js';
export { InboundStreams } from './inbound-streams.js';
export { PeerLinks, type PeerLinksOptions } from './links.js';
export { MigratedKeys } from './migrated-keys.js';
export { mayReceive, maySend } from './peer.js';
export { probe } from './probe.js';
export type { InboundRelay, OutboundRelay, RelayedCall, RelayHandler, RelayOptions } from './relay.js';
