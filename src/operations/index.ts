/** Defines every operation and every versioned feature once, as data that the node, the client and the tests read. */

export { ActiveVersion } from './active-version.js';
export { cancelledState } from './cancelled-state.js';
export {
  type ConnectionString,
  type Endpoint,
  formatConnectionString,
  isConnectionString,
  parseConnectionString,
  streamForKey,
} from './connection-string.js';
export { BASELINE, FEATURES, type Feature, versionHas } from './features.js';
export { type Operation, type Placement, requirementOf } from './operation.js';
export { OPERATIONS, operationOfRpc } from './table.js';
