/** Authenticated links between nodes, peer discovery and cluster formation. */

export { copyError, isCopyError } from './copies.ts';
export { type DiscoveryClient, fetchIntroduction, PeerDiscovery, RpcDiscoveryClient } from './discovery.ts';
export { Formation, type FormationOptions, type FormationStore } from './formation.ts';
export type { Founded, Predecessor } from './founding.ts';
export { CallerHandshake } from './handshake.ts';
export { type BootRegistry, unsupportedRelease } from './hello.ts';
export { InboundStreams } from './inbound-streams.ts';
export { PeerLinks, type PeerLinksOptions } from './links.ts';
export { MigratedKeys } from './migrated-keys.ts';
export { mayReceive, maySend } from './peer.ts';
export { probe } from './probe.ts';
export type { InboundRelay, OutboundRelay, RelayedCall, RelayHandler, RelayOptions } from './relay.ts';
