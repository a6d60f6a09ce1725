import type { ActorId } from '../base/index.ts';
import { isVoter } from './configuration.ts';
import type { Progress } from './progress.ts';
import type { LeaderRole, ServerState } from './server-state.ts';

/**
 * Starts a leadership transfer to `to`, or to the most up-to-date voter. Returns false if there is no valid target.
 * Proposals are rejected during the transfer (section 3.10).
 */
export function startTransfer(server: ServerState, role: LeaderRole, to: ActorId | undefined): boolean {
  const target = to ?? bestSuccessor(server, role);
  if (target === undefined || !role.progress.has(target) || !server.configuration.voters.includes(target)) return false;
  role.transfer = { to: target, untilMs: server.nowMs + server.settings.electionTimeoutMs, sent: false };
  transferIfCaughtUp(server, role);
  return true;
}

/** Sends TimeoutNow to the successor once it has the whole log. */
export function transferIfCaughtUp(server: ServerState, role: LeaderRole): void {
  const { transfer } = role;
  if (transfer === undefined || transfer.sent) return;
  if (role.progress.get(transfer.to)?.matchIndex !== server.log.lastIndex) return;
  const stays = isVoter(server.configuration, server.self);
  // A removed leader would never learn the outcome of its pending entries, so it waits until they commit.
  if (!stays && server.commitIndex < server.log.lastIndex) return;
  transfer.sent = true;
  server.send(transfer.to, { type: 'timeout-now', term: server.term });
  if (!stays) server.becomeFollower(server.term, undefined);
}

/** Returns the most up-to-date reachable voter that satisfies `isFit`, preferring those without disk pressure. */
export function bestSuccessor(
  server: ServerState,
  role: LeaderRole,
  isFit: (progress: Progress, actor: ActorId) => boolean = () => true,
): ActorId | undefined {
  const { voters } = server.configuration;
  const candidates = [...role.progress].filter(
    ([actor, progress]) => voters.includes(actor) && progress.linkOpen && isFit(progress, actor),
  );
  const pressure = ({ diskPressure }: Progress): number => (diskPressure === 'ok' ? 0 : 1);
  candidates.sort(
    ([, a], [, b]) => pressure(a) - pressure(b) || b.matchIndex - a.matchIndex || b.lastHeardMs - a.lastHeardMs,
  );
  return candidates[0]?.[0];
}
