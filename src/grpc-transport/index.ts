/** gRPC connections with flow control, memory limits and error mapping. The server is exported from `server.ts`. */

export {
  AUTHORITY_NAME,
  type ChannelSecurity,
  type ChannelSecurityOptions,
  channelPartsOf,
  channelSecurity,
  type HandlerWatch,
  type Identity,
  isClusterAuthority,
  type JobClock,
  NO_SECURITY,
  NODE_NAME,
  type RenewingWorker,
  ROUTED_CHANNEL,
  renewChannelSecurity,
  type WatchedHandler,
} from './channel-security.ts';
export { type CallOptions, type ConnectionOptions, RpcClient } from './client.ts';
export { ClientDuplex, ClientReadable, cancelWith } from './client-call.ts';
export { CLUSTER_HEADER, ClusterPin } from './cluster-pin.ts';
export { MESSAGE_BYTES_MAX } from './connections.ts';
export { type OnMessage, observed } from './flow-control.ts';
export { fetchRoot, fingerprintsOf } from './root-certificates.ts';
export type { CallContext, DuplexStream, Handlers, NestedCalls, ResponseStream, ServerStream } from './server-call.ts';
export type { LargeRequest, LargeRequests, MethodNames, RequestOf, ResponseOf, RpcService } from './service.ts';
export { serialise } from './service.ts';
export { FrameQueue, Outbox, type OutboxOptions } from './session/outbox.ts';
export { CARRIED, type CarriedMethod, frameOf, NO_PAYLOAD, SESSION_HEADER, weightOf } from './session/protocol.ts';
export { isUnknownMethod } from './status.ts';
export { TokenSource } from './token-source.ts';
export {
  connectionError,
  connectTimeoutError,
  probeError,
  problemOfFailure,
  responseTimeoutError,
  summaryOfFailure,
} from './transport-errors.ts';
