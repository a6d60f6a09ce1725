import type { LogIndex, Term } from '../../base/index.ts';
import type { CommandPosition, Decision, Proposed } from '../state-machine.ts';
import type { AppendCommand } from './commands.ts';
import type { ConsumerGroups } from './consumers/consumer-groups.ts';
import { groupKey } from './consumers/group-state.ts';
import { LOOK_UP_AGAIN } from './guards.ts';
import type { JobClaim } from './job-claim.ts';

/** A search that this many applied unique jobs have overtaken is repeated. */
const REMEMBERED_JOBS = 4096;

/** Lets the leader append jobs only to a consumer group that selects them, and a unique job only once. */
export class JobAdmission {
  /** The last unique job of each namespace in this term, in log order. */
  private readonly recent = new Map<string, { readonly group: string; readonly place: Proposed }>();
  private forgottenIndex = 0;
  private readonly term: Term;

  constructor(term: Term) {
    this.term = term;
  }

  /** Returns undefined if the jobs may be appended. No change of the consumer group may be unapplied. */
  decide({ terms, check }: JobClaim, groups: Pick<ConsumerGroups, 'get'>, applied: LogIndex): Decision | undefined {
    const group = groups.get(terms.group);
    if (check?.term !== this.term || check.filter !== group?.settings.filter || check.generation !== group?.generation)
      return LOOK_UP_AGAIN;
    const { refusal, search } = check;
    if (refusal !== undefined) return { kind: 'refuse', error: refusal, isCertain: false };
    if (search === undefined) return undefined;
    if (search.found !== undefined) return duplicateOf(search.found);
    const rival = this.recent.get(search.namespace);
    if (rival === undefined || rival.place.index <= search.through)
      return search.through < this.forgottenIndex ? LOOK_UP_AGAIN : undefined;
    if (rival.place.index > applied) return { kind: 'wait', index: rival.place.index };
    // The rival was enqueued during this call, so it is the answer even if it has finished since.
    return rival.group === groupKey(terms.group) ? duplicateOf(rival.place) : LOOK_UP_AGAIN;
  }

  appended({ job, actor }: AppendCommand, { index, firstCounter }: CommandPosition): void {
    if (job?.check?.search === undefined) return;
    const { namespace } = job.check.search;
    const place = { firstCounter, actor, index, term: this.term };
    this.recent.delete(namespace);
    this.recent.set(namespace, { group: groupKey(job.terms.group), place });
  }

  applied(index: LogIndex): void {
    if (this.recent.size <= REMEMBERED_JOBS) return;
    for (const [namespace, { place }] of this.recent) {
      if (this.recent.size <= REMEMBERED_JOBS || place.index > index) return;
      this.recent.delete(namespace);
      this.forgottenIndex = place.index;
    }
  }
}

function duplicateOf(place: Proposed): Decision {
  return { kind: 'known', place: { ...place, isDuplicate: true } };
}
