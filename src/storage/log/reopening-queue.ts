import { Semaphore } from '../../async/index.ts';
import { type GroupId, LIMITS } from '../../base/index.ts';
import type { GroupStore } from './group-store.ts';
import type { PendingWrite } from './write-queue.ts';

/**
 * Holds the writes of Raft groups whose database is being reopened. That takes dozens of file operations, for which the
 * writes of other Raft groups must not wait.
 */
export class ReopeningQueue {
  /** The number of calls that are held. */
  length = 0;
  private readonly calls = new Map<GroupId, PendingWrite[]>();
  private readonly opened = new Set<GroupId>();
  private readonly openings = new Semaphore(LIMITS.groupsFlushedAtOnce);
  private readonly onOpened: () => void;

  constructor(onOpened: () => void) {
    this.onOpened = onOpened;
  }

  get hasOpened(): boolean {
    return this.opened.size > 0;
  }

  /** Starts to open a Raft group's database. Its calls are held from now on. */
  open(group: GroupId, store: GroupStore): void {
    if (this.calls.has(group)) return;
    const calls: PendingWrite[] = [];
    this.calls.set(group, calls);
    const isHeld = (): boolean => this.calls.get(group) === calls;
    void this.openings.run(async () => {
      if (isHeld()) await store.reopen();
      if (!isHeld()) return;
      this.opened.add(group);
      this.onOpened();
    });
  }

  has(group: GroupId): boolean {
    return this.calls.has(group);
  }

  /** Holds a call to one Raft group if its database is being opened. Returns whether it does. */
  hold(call: PendingWrite): boolean {
    const [request] = call.requests;
    const calls = request && this.calls.get(request.group);
    if (calls === undefined) return false;
    calls.push(call);
    this.length++;
    return true;
  }

  /** Releases the calls of the Raft groups that have opened, or of all. Each Raft group's calls keep their order. */
  take(which: 'opened' | 'all'): PendingWrite[] {
    const taken: PendingWrite[] = [];
    for (const group of which === 'all' ? this.calls.keys() : this.opened) {
      taken.push(...(this.calls.get(group) ?? []));
      this.calls.delete(group);
    }
    this.opened.clear();
    this.length -= taken.length;
    return taken;
  }
}
