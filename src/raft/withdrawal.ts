import type { ActorId } from '../base/index.ts';
import { isQuorum } from './quorum.ts';
import type { ServerState } from './server-state.ts';

/*
 * A leader whose disk hangs can still commit through its followers, but it applies nothing. Such a server withdraws if
 * the others form a quorum without it: it steps down, ignores all messages and does not campaign. That needs no write,
 * because its term stays the same, and it is as safe as a partition.
 */

/** Withdraws if `healthyPeers` form a quorum, and otherwise takes part again. */
export function withdrawFor(server: ServerState, healthyPeers: ReadonlySet<ActorId>): void {
  const { role, leader, term, configuration, settings } = server;
  const withdraws = healthyPeers.size > 0 && isQuorum(configuration, (actor) => healthyPeers.has(actor));
  if (withdraws === server.isWithdrawn) return;
  server.isWithdrawn = withdraws;
  if (!withdraws) {
    // The pre-vote wakes a leader that has quiesced in the meantime.
    server.resetElectionDeadline(settings.electionTimeoutMs / 4, settings.electionTimeoutMs / 2);
    return;
  }
  // After this notice, a follower campaigns at once, and a leader does not choose this server as its successor.
  const notice = { type: 'heartbeat-result', term, round: 0, quiesced: false, diskPressure: 'low' } as const;
  if (role.name === 'leader') for (const follower of role.progress.keys()) server.send(follower, notice);
  else if (leader !== undefined) server.send(leader, notice);
  server.forgetLeader();
}
