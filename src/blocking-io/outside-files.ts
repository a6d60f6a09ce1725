import { LIMITS } from '../base/index.ts';
import { POOL_THREADS, ThreadShare } from './thread-share.ts';

/** The process's file calls outside its data directories. With the name lookups, they leave a quarter of the pool. */
export const outsideFiles: ThreadShare = new ThreadShare({
  threads: Math.max(1, Math.floor(POOL_THREADS / 4)),
  overdueMs: LIMITS.mountHangMs,
  sharesResults: false,
});
