/** gRPC connections with flow control, memory limits and error mapping. The server is exported from `server.ts`. */

export {
  AUTHORITY_NAME,
  type ChannelSecurity,
  type ChannelSecurityOptions,
  channelPartsOf,
  channelSecurity,
  type Identity,
  isClusterAuthority,
  NO_SECURITY,
  NODE_NAME,
  ROUTED_CHANNEL,
  renewChannelSecurity,
} from './channel-security.js';
export { type CallOptions, type ConnectionOptions, RpcClient } from './client.js';
export { ClientDuplex, ClientReadable, cancelWith } from './client-call.js';
export { CLUSTER_HEADER, ClusterPin } from './cluster-pin.js';
export { MESSAGE_BYTES_MAX } from './connections.js';
export { type OnMessage, observed } from './flow-control.js';
export { fetchRoot, fingerprintsOf } from './root-certificates.js';
export type { CallContext, DuplexStream, Handlers, NestedCalls, ResponseStream, ServerStream } from './server-call.js';
export type { LargeRequest, LargeRequests, MethodNames, RequestOf, ResponseOf, RpcService } from './service.js';
export { serialise } from './service.js';
export { FrameQueue, Outbox, type OutboxOptions } from './session/outbox.js';
export { CARRIED, type CarriedMethod, frameOf, NO_PAYLOAD, SESSION_HEADER, weightOf } from './session/protocol.js';
export { isUnknownMethod } from './status.js';
export { TokenSource } from './token-source.js';
export {
  connectionError,
  connectTimeoutError,
  probeError,
  problemOfFailure,
  responseTimeoutError,
  summaryOfFailure,
} from './transport-errors.js';
