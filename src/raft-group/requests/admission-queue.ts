import { assert, BoundedQueue, FlotillaError, LIMITS, type LogIndex, messageOf, type Term } from '../../base/index.ts';
import type {
  Admission,
  Command,
  CommandPosition,
  Decision,
  Proposed,
  StateMachine,
} from '../../state-machines/index.ts';
import type { GroupParts } from '../group-parts.ts';
import { nothingProposed, notLeader, type Proposal } from './proposals.ts';

/**
 * The FIFO queue of commands that are not yet in the leader's log. For each one, the state machine decides whether to
 * append it, acknowledge it as a duplicate, reject it, or defer it until a certain record is applied.
 */
export class AdmissionQueue<C extends Command, M extends StateMachine> {
  private readonly parts: Pick<GroupParts<C, M>, 'kind' | 'core' | 'inbox' | 'observer' | 'state' | 'readIndexes'>;
  private readonly waiting = new BoundedQueue<Proposal<C>>(LIMITS.pendingProposals);
  /** Commands that are decided once the record at `index` is applied. */
  private deferred: { readonly proposal: Proposal<C>; readonly index: LogIndex }[] = [];
  private admission: Admission<C, M>;
  private term: Term | undefined;
  private appliedIndex: LogIndex | undefined;

  constructor(parts: AdmissionQueue<C, M>['parts']) {
    this.parts = parts;
    this.admission = parts.kind.admission(parts.core.term);
  }

  get isEmpty(): boolean {
    return this.waiting.length === 0;
  }

  /** Whether any commands are waiting for an earlier record to commit and be applied. */
  get hasDeferred(): boolean {
    return this.deferred.length > 0;
  }

  push(proposal: Proposal<C>): void {
    assert(this.waiting.push(proposal), 'the admission queue overflowed');
  }

  /** Returns the next command to append. Commands ahead of it are acknowledged, rejected or deferred. */
  next(): Proposal<C> | undefined {
    for (let next = this.waiting.peek(); next !== undefined; next = this.waiting.peek()) {
      const decision = this.decide(next);
      if (decision.kind === 'append') return next;
      this.waiting.shift();
      if (decision.kind === 'wait') this.deferred.push({ proposal: next, index: decision.index });
      else if (decision.kind === 'known') this.resolveDuplicate(next, decision.place);
      else if (decision.isCertain || next.isConfirmed) next.reject(decision.error);
      else void this.confirm(next);
    }
    return undefined;
  }

  /** Dequeues the command that {@link next} returned, after it was appended. */
  appended(proposal: Proposal<C>, place: CommandPosition): void {
    this.waiting.shift();
    this.admission.appended(proposal.command, place);
  }

  /** Dequeues and rejects the command that {@link next} returned. */
  reject(proposal: Proposal<C>, error: FlotillaError): void {
    this.waiting.shift();
    proposal.reject(error);
  }

  /** Records that the log is applied up to `index`. Returns true if any deferred commands were requeued. */
  applied(index: LogIndex): boolean {
    if (index !== this.appliedIndex) this.admission.applied(index);
    this.appliedIndex = index;
    return this.hasDeferred && this.requeue(index);
  }

  private requeue(index: LogIndex): boolean {
    const ready = this.deferred.filter((each) => each.index <= index);
    if (ready.length === 0) return false;
    this.deferred = this.deferred.filter((each) => each.index > index);
    // Requeue them at the front, because they arrived earlier.
    for (const proposal of [...ready.map((each) => each.proposal), ...this.waiting.drain()]) this.push(proposal);
    return true;
  }

  /** Removes and returns all commands, including deferred ones, whose awaited record may never commit. */
  drain(): Proposal<C>[] {
    return [...this.deferred.splice(0).map(({ proposal }) => proposal), ...this.waiting.drain()];
  }

  private decide({ command }: Proposal<C>): Decision {
    const { core, kind, state } = this.parts;
    if (this.term !== core.term) {
      this.term = core.term;
      this.admission = kind.admission(core.term);
    }
    if (command.isUnconditional === true || core.role !== 'leader') return { kind: 'append' };
    const { noopIndex } = core;
    assert(noopIndex !== undefined, 'the leader has not appended its no-op entry');
    // Until its no-op is applied, the leader's state may miss committed records.
    if (state.appliedIndex < noopIndex) return { kind: 'wait', index: noopIndex };
    return this.admission.decide(command, state.machine);
  }

  /** Confirms leadership with a majority and then decides again, because a stale leader could wrongly reject. */
  private async confirm(proposal: Proposal<C>): Promise<void> {
    const { core, inbox, readIndexes } = this.parts;
    try {
      const index = await readIndexes.confirm();
      if (core.role !== 'leader') return proposal.reject(notLeader());
      const confirmed = { ...proposal, isConfirmed: true };
      // The group may have stopped since the confirmation.
      if (!inbox.post(() => this.deferred.push({ proposal: confirmed, index }))) proposal.reject(nothingProposed());
    } catch (cause) {
      const message = `the leader could not confirm that it still leads; nothing was proposed: ${messageOf(cause)}`;
      proposal.reject(new FlotillaError(cause instanceof FlotillaError ? cause.code : 'INTERNAL', message, { cause }));
    }
  }

  private resolveDuplicate({ resolve }: Proposal<C>, place: Proposed): void {
    const { firstCounter, actor, index, term, isDuplicate } = place;
    this.parts.observer.knownAgain?.();
    resolve({ firstCounter, actor, index, term, ...(isDuplicate && { isDuplicate }) });
  }
}
