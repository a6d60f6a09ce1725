import { FlotillaError, type Term } from '../base/index.ts';
import { trustMs } from '../raft-group/index.ts';
import { logTimeCommand } from '../state-machines/stream/index.ts';
import type { StreamOptions } from './context/stream-options.ts';

/**
 * Resets log time if it is in the future, which happens after the clocks of a majority, or of a single-node cluster,
 * were wrong. Otherwise, no event would expire until real time caught up. The reset is delayed because the clocks may
 * just as well be wrong now, in which case every event would look expired once they are corrected.
 */
export class LogTimeCorrector {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'onFatal'>;
  /** The monotonic time since which log time has been ahead. Valid for one term, because only the leader checks. */
  private ahead: { readonly term: Term; readonly sinceMs: number } | undefined;
  private isProposing = false;

  constructor(options: LogTimeCorrector['options']) {
    this.options = options;
  }

  /** Checks whether log time is ahead. Called whenever a comparison of the nodes' clocks finds a discrepancy. */
  check(): void {
    const { group, clock } = this.options;
    const nowMs = clock.nowMs();
    const latestMs = group.isEstablishedLeader ? group.time.now()?.latestMs : undefined;
    if (latestMs === undefined || group.tail.timeMs <= latestMs + group.time.toleranceMs) {
      this.ahead = undefined;
      return;
    }
    if (this.ahead?.term !== group.term) this.ahead = { term: group.term, sinceMs: nowMs };
    if (this.isProposing || nowMs - this.ahead.sinceMs < trustMs(group.state.machine.settings?.maxAgeMs)) return;
    void this.reset(Math.ceil(latestMs));
  }

  private async reset(timeMs: number): Promise<void> {
    const { group, onFatal } = this.options;
    this.isProposing = true;
    try {
      await group.execute(logTimeCommand(group.self, timeMs));
    } catch (error) {
      // Another leader may have reset log time. If not, the next check retries.
      if (!(error instanceof FlotillaError)) onFatal(error);
    }
    this.isProposing = false;
  }
}
