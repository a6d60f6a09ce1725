import { FlotillaError, type LogIndex } from '../../base/index.ts';
import type { Command, StateMachine } from '../../state-machines/index.ts';
import type { Clock } from '../ports.ts';
import type { RaftGroup } from '../raft-group.ts';
import type { Deadline, Deadlines } from '../time/deadlines.ts';
import { IndexWaiters } from './waiters.ts';

export interface CommitWaitersOptions {
  /** The Raft group, which must not have been started yet. */
  readonly group: Pick<
    RaftGroup<Command, StateMachine>,
    'commitIndex' | 'expectCommits' | 'hasLeaderContact' | 'listen'
  >;
  readonly clock: Clock;
  readonly deadlines: Deadlines;
  readonly electionTimeoutMs: number;
}

/**
 * Lets tailing reads wait for the next commit. If this node has no contact with a leader for longer than an election
 * takes, they fail, because the other nodes may be committing without it and the reader should move to one of them.
 */
export class CommitWaiters {
  private readonly options: CommitWaitersOptions;
  private readonly waiters: IndexWaiters;
  private readonly deadline: Deadline;
  private leadership: 'known' | 'missed' | 'gone' = 'known';

  /** `onLeaderless` is called when readers that wait elsewhere must call {@link requireLeader}. */
  constructor(options: CommitWaitersOptions, onLeaderless?: () => void) {
    this.options = options;
    this.waiters = new IndexWaiters(options.group.commitIndex);
    this.deadline = options.deadlines.add(() => {
      this.leadership = 'gone';
      this.waiters.rejectAll(leaderless());
      onLeaderless?.();
    });
    options.group.listen({ changed: () => this.onChange(), stopped: () => this.stop() });
  }

  /** Rejects with NO_LEADER, with CANCELLED when `signal` is aborted, and with SHUTTING_DOWN. */
  async reached(index: LogIndex, signal: AbortSignal): Promise<void> {
    if (index > this.waiters.index) this.requireLeader();
    this.options.group.expectCommits();
    await this.waiters.reached(index, signal);
  }

  /** Throws NO_LEADER if a reader must not wait on this node. */
  requireLeader(): void {
    if (this.leadership === 'gone') throw leaderless();
  }

  private onChange(): void {
    const { group, clock, electionTimeoutMs } = this.options;
    this.waiters.advance(group.commitIndex);
    const isKnown = group.hasLeaderContact;
    if (isKnown === (this.leadership === 'known')) return;
    this.leadership = isKnown ? 'known' : 'missed';
    this.deadline.set(isKnown ? Number.POSITIVE_INFINITY : clock.nowMs() + electionTimeoutMs / 4);
  }

  private stop(): void {
    this.deadline.cancel();
    this.waiters.stop();
  }
}

function leaderless(): FlotillaError {
  return new FlotillaError(
    'NO_LEADER',
    'this node has no contact with a leader and may miss new events; continue on another node',
  );
}
