import { DEFAULT_STREAM } from '../../event/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { requireCluster, type VersionView } from './members.ts';
import type { Streams } from './streams.ts';

/**
 * Hides every stream until the baseline version is active. Requests then fall back to `seek`, which waits briefly and
 * rejects with NOT_READY. No use case therefore needs to know what an earlier cluster version lacked.
 */
export function behindBaseline(streams: Streams, view: VersionView): Streams {
  let isOpen = false;
  return {
    find: (name) => {
      isOpen ||= view().cluster?.has(BASELINE) === true;
      // Before the cluster has formed, `find` explains what the node is waiting for.
      return isOpen || view().cluster === undefined ? streams.find(name) : undefined;
    },
    seek: async (name) => {
      await requireCluster(view()).requireFeature(BASELINE);
      return await streams.seek(name || DEFAULT_STREAM);
    },
    leaderAddress: (led) => streams.leaderAddress(led),
    memberAddresses: () => streams.memberAddresses(),
  };
}
