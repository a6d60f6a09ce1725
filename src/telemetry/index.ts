/** Provides a node's structured logs and Prometheus metrics. */

export * from './logging.ts';
export { createMetrics, type Metrics, RAFT_ROLES } from './metrics.ts';
