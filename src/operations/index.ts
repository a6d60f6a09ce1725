/** Defines every operation of the API once, as data that the service, the client, the audit log and the tests read. */

export { type Operation, type Placement, type Requirement, requirementOf } from './operation.js';
export { ERASURE_LIMIT, IDEMPOTENCY_KEYS, OPERATIONS, operationOfRpc } from './table.js';
