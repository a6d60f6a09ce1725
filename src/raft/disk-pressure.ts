import type { ActorId } from '../base/index.ts';
import type { Append, EntryInfo, HeartbeatResult } from './messages.ts';
import type { Progress } from './progress.ts';
import { isQuiesced, wakeLeader } from './quiescence.ts';
import { isQuorum } from './quorum.ts';
import type { LeaderRole, ServerState } from './server-state.ts';
import { isResponsive } from './sparse-heartbeats.ts';
import { bestSuccessor, startTransfer } from './transfer.ts';

/*
 * Handles servers that run out of disk space. This does not affect safety. It only decides which entries a server
 * accepts, and which server should lead.
 *
 * - `low`: as a leader, the server accepts no new events and transfers leadership to a voter whose disk is `ok`. In an
 *   election, it lets others campaign first. As a follower it keeps accepting entries, so that earlier proposals still
 *   reach a majority.
 * - `full`: as a follower, it also rejects events. It still accepts other entries, such as a new leader's no-op, so
 *   elections, reads and membership changes keep working.
 *
 * A follower reports its pressure in every heartbeat response. The leader does not resend a rejected entry until the
 * follower's disk recovers, and accepts no events that a majority would reject.
 *
 * A server that avoids leading for another reason, such as a missing index, also reports `low`. It transfers
 * leadership in the same way, but keeps accepting events.
 */

/** Returns the disk pressure field for this server's heartbeat responses. */
export function reportedPressure({ diskPressure, avoidsLeading }: ServerState): Pick<HeartbeatResult, 'diskPressure'> {
  if (diskPressure !== 'ok') return { diskPressure };
  return avoidsLeading ? { diskPressure: 'low' } : {};
}

// Follower

/**
 * Returns the entries of an append that this server accepts. If its disk is full, it stops at the first new entry that
 * contains events.
 */
export function acceptedEntries(server: ServerState, leader: ActorId, message: Append): readonly EntryInfo[] {
  if (server.diskPressure !== 'full') return message.entries;
  const refused = message.entries.findIndex(
    ({ holdsEvents, index, term }) => holdsEvents === true && !server.log.matches(index, term),
  );
  if (refused === -1) return message.entries;
  server.hasRejectedEvents = true;
  // Send the rejection before the acknowledgement, which would otherwise make the leader send more.
  const result = { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false } as const;
  server.send(leader, { ...result, diskPressure: 'full' });
  return message.entries.slice(0, refused);
}

// Leader

/** Records the disk pressure in a follower's heartbeat response. */
export function recordPressure(progress: Progress, { diskPressure, round }: HeartbeatResult): void {
  // A round 0 response without disk pressure is only a request for a heartbeat.
  if (round === 0 && diskPressure === undefined) return;
  progress.diskPressure = diskPressure ?? 'ok';
  if (progress.diskPressure === 'full' && round === 0) progress.pauseForFullDisk();
  else if (progress.diskPressure !== 'full') progress.resumeAfterFullDisk();
}

/**
 * Called on each heartbeat. A leader under disk pressure transfers leadership to a voter whose disk is `ok`. Returns
 * whether a transfer is in progress.
 */
export function yieldUnderPressure(server: ServerState, role: LeaderRole): boolean {
  if (role.transfer !== undefined) return true;
  if (server.isFitToLead) return false;
  // The successor must have reported `ok` in this term, or two servers under pressure could trade leadership forever.
  const successor = bestSuccessor(
    server,
    role,
    ({ diskPressure, confirmedRound, state }, actor) =>
      diskPressure === 'ok' && confirmedRound > 0 && state === 'replicate' && isResponsive(server, role, actor),
  );
  if (successor === undefined) return false;
  wakeLeader(server, role);
  return startTransfer(server, role, successor);
}

/** Why a leader currently rejects events. `yielding` means that it is transferring leadership to another server. */
export type EventRejection = 'yielding' | 'own disk' | 'majority';

/**
 * What a record is for, which decides how much of the leader's reserve it may use. New `events` need an `ok` disk. The
 * `progress` of consumers may use a `low` one, and a `cleanup` that lets retention free space even a `full` one.
 * Followers cannot tell these apart.
 */
export type SpaceNeed = 'events' | 'progress' | 'cleanup';

/** Returns whose disk has no space for a record, if this server leads. Changes no state. */
export function diskShortage(server: ServerState, need: SpaceNeed): Exclude<EventRejection, 'yielding'> | undefined {
  const { role, diskPressure } = server;
  if (role.name !== 'leader') return undefined;
  if (need === 'events' ? diskPressure !== 'ok' : need === 'progress' && diskPressure === 'full') return 'own disk';
  let isAnyFull = false;
  for (const progress of role.progress.values()) isAnyFull ||= progress.diskPressure === 'full';
  if (!isAnyFull && diskPressure === 'ok') return undefined;
  return hasQuorumWithSpace(server, role, isAnyFull) ? undefined : 'majority';
}

/** A refused record would block all later entries, including those that free space. */
function hasQuorumWithSpace(server: ServerState, role: LeaderRole, isAnyFull: boolean): boolean {
  const { diskPressure } = server;
  const takes = (actor: ActorId): boolean => {
    const progress = role.progress.get(actor);
    if (progress === undefined) return actor === server.self;
    // Replicas fill together, so a leader under pressure waits for a report.
    if (progress.diskPressure === 'full' || (diskPressure !== 'ok' && progress.confirmedRound === 0)) return false;
    return !isAnyFull || (progress.linkOpen && (isQuiesced(server) || isResponsive(server, role, actor)));
  };
  return isQuorum(server.configuration, takes);
}

/** Returns undefined if disk pressure does not prevent proposing a record. */
export function eventRejection(server: ServerState, need: SpaceNeed): EventRejection | undefined {
  const { role } = server;
  const shortage = diskShortage(server, need);
  if (role.name !== 'leader' || shortage === undefined) return undefined;
  // Followers report their disks in heartbeat responses, so the leader must be awake.
  wakeLeader(server, role);
  return shortage === 'own disk' && yieldUnderPressure(server, role) ? 'yielding' : shortage;
}
