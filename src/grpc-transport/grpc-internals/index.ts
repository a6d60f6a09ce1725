/**
 * Everything that depends on private or experimental parts of grpc-js. See docs/adr/0026-library-internals.md;
 * test/grpc-transport/grpc-internals.test.ts checks these assumptions against the installed version.
 */
export { Dialer } from './dialer.js';
export { gateReads } from './read-gate.js';
export { requestMemory } from './request-memory.js';
export {
  type GrpcServerStream,
  http2ServersOf,
  raiseStreamWindows,
  type StreamListener,
  takeStreamListener,
} from './server.js';
export {
  cleanDetails,
  connectionFailure,
  isAmbiguous,
  isEncodingFailure,
  mayHaveBeenSent,
  transportable,
} from './status-texts.js';
export { type TransportCall, transportCallOf } from './transport-call.js';
