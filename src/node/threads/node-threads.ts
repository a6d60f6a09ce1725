import { availableParallelism } from 'node:os';
import { LIMITS } from '../../base/index.js';
import { processBudget } from '../../storage/index.js';
import type { NodeParts } from '../node-parts.js';
import { ThreadPool } from './thread-pool.js';

/** Sizes a node's pool from `--threads`, the available cores and the limit of open files. */
export function threadPoolOf({
  config,
  metrics,
  logging,
}: Pick<NodeParts, 'config' | 'logging' | 'metrics'>): ThreadPool {
  const logger = logging.logger('api');
  const wanted = config.threads ?? Math.min(availableParallelism(), LIMITS.defaultThreadsMax);
  const size = wanted === 0 ? 0 : Math.min(wanted, processBudget().threads);
  if (config.threads !== undefined && size < wanted)
    logger.warn({ threads: size }, 'the limit of open files allows fewer threads than --threads; raise ulimit -n');
  const onFailure = (error: unknown): void => logger.warn({ error }, 'a worker thread failed');
  return new ThreadPool({ size, metrics, onFailure });
}
