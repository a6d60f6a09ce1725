import type { Instruments } from '../instruments.js';

/** The gauges of release 0.1.0a that have been renamed or replaced. */
export function deprecatedMetrics({ gauge, state }: Instruments) {
  return {
    /** @deprecated Use `streams` or `isLeader`. */
    raftRole: state(
      'flotilla_raft_role',
      "Deprecated: use flotilla_streams. 1 for this node's role in the default stream, 0 for the others.",
      'role',
      ['leader', 'follower', 'candidate', 'learner'],
    ),
    /** @deprecated Use `quiescedGroups`. */
    quietGroups: gauge('flotilla_raft_quiet_groups', 'Deprecated: use flotilla_raft_quiesced_groups.'),
    /** @deprecated Use `diskBallastBytes`. */
    diskReserveBytes: gauge('flotilla_disk_reserve_bytes', 'Deprecated: use flotilla_disk_ballast_bytes.'),
    /** @deprecated Use `diskPressure`. */
    diskRoom: state(
      'flotilla_disk_room',
      'Deprecated: use flotilla_disk_pressure, which reports ample as ok.',
      'state',
      ['ample', 'low', 'full'],
    ),
  };
}
