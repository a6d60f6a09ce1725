import { type FlotillaError, LIMITS } from '../../../base/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import type { StreamOptions } from '../../context/stream-options.ts';
import type { LocalGroup } from './local-group.ts';

/** Keeps a stream's runners up to date, at a cost per commit that does not depend on their number. */
export class RunningGroups {
  /** The consumer groups that have a runner, by name. */
  readonly all = new Map<string, LocalGroup>();
  private readonly options: Pick<StreamOptions, 'group' | 'clock'>;
  /** Everything that the runners follow, as of their last update. */
  private seen: readonly unknown[] = [];
  private lastCounter = 0;
  private positionTimer: Timer | undefined;

  constructor(options: RunningGroups['options']) {
    this.options = options;
  }

  onTurn(): void {
    if (this.all.size === 0) return;
    const { group } = this.options;
    const { groups, lastCounter } = group.state.machine;
    if (lastCounter !== this.lastCounter) this.schedulePositions();
    this.lastCounter = lastCounter;
    const shortage = group.diskShortage('events');
    const now = [group.role, group.term, groups, groups.changes, firstOf(group).firstCounter, shortage];
    const isUnchanged = shortage === undefined && now.every((value, at) => value === this.seen[at]);
    const progressed = groups.takeProgressed();
    this.seen = now;
    for (const name of isUnchanged ? progressed : this.all.keys()) this.all.get(name)?.onTurn();
  }

  /** One timer serves all consumer groups, so that the positions of those that received nothing share a log entry. */
  readonly schedulePositions = (): void => {
    this.positionTimer ??= this.options.clock.after(LIMITS.groupPositionMs, () => {
      this.positionTimer = undefined;
      for (const { runner } of this.all.values()) runner?.commitPosition();
    });
  };

  stop(reason: FlotillaError): void {
    for (const { runner } of this.all.values()) runner?.stop(reason);
    this.positionTimer?.cancel();
  }
}
