import { availableParallelism, totalmem } from 'node:os';
import { LIMITS } from '../../base/index.ts';
import { processBudget } from '../../storage/index.ts';
import type { NodeParts } from '../node-parts.ts';
import { ThreadPool } from './thread-pool.ts';

/** Sizes a node's pool from `--threads`, the available cores and memory, and the limit of open files. */
export function threadPoolOf({
  config,
  metrics,
  logging,
}: Pick<NodeParts, 'config' | 'logging' | 'metrics'>): ThreadPool {
  const logger = logging.logger('api');
  const wanted = config.threads ?? defaultThreads(config.cacheBytes);
  const size = wanted === 0 ? 0 : Math.min(wanted, processBudget().threads);
  if (config.threads !== undefined && size < wanted)
    logger.warn({ threads: size }, 'the limit of open files allows fewer threads than --threads; raise ulimit -n');
  const onFailure = (error: unknown): void => logger.warn({ error }, 'a worker thread failed');
  return new ThreadPool({ size, metrics, onFailure });
}

/** At least one, because decoding a large batch on the main thread would delay heartbeats. */
function defaultThreads(cacheBytes: number): number {
  // Without a limit, Node.js returns undefined, 0 or a huge number, depending on its version.
  const memoryBytes = Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
  // LevelDB holds about as much as the cache.
  const spareBytes = memoryBytes - LIMITS.threadlessNodeBytes - 2 * cacheBytes;
  const fitting = Math.max(1, Math.floor(spareBytes / LIMITS.threadBytes));
  return Math.min(availableParallelism(), LIMITS.defaultThreadsMax, fitting);
}
