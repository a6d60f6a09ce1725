import { FlotillaError, type Term } from '../base/index.js';
import { logTimeCommand } from '../machine/stream/index.js';
import { trustMs } from '../raft-group/index.js';
import type { StreamOptions } from './stream-group.js';

/**
 * Sets log time back where it lies in the future: clocks were wrong when it was told, those of a majority or of a
 * cluster's only node. If log time stayed there, nothing would get too old until then. It waits for a while, because it
 * is as likely that the clocks are wrong now, and then every event would look too old once they are not.
 */
export class LogTimeKeeper {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'onFatal'>;
  /** Since when log time has been found to be ahead, monotonic; a node that did not lead meanwhile has not looked. */
  private ahead: { readonly term: Term; readonly sinceMs: number } | undefined;
  private isProposing = false;

  constructor(options: LogTimeKeeper['options']) {
    this.options = options;
  }

  /** Looks whether log time is ahead; called whenever the nodes' clocks were compared and something is amiss. */
  check(): void {
    const { group, clock } = this.options;
    const nowMs = clock.nowMs();
    const latestMs = group.leadsWithCertainty ? group.time.now()?.latestMs : undefined;
    if (latestMs === undefined || group.tail.timeMs <= latestMs + group.time.toleranceMs) {
      this.ahead = undefined;
      return;
    }
    if (this.ahead?.term !== group.term) this.ahead = { term: group.term, sinceMs: nowMs };
    if (this.isProposing || nowMs - this.ahead.sinceMs < trustMs(group.state.machine.settings?.maxAgeMs)) return;
    void this.setBack(Math.ceil(latestMs));
  }

  private async setBack(timeMs: number): Promise<void> {
    const { group, onFatal } = this.options;
    this.isProposing = true;
    try {
      await group.execute(logTimeCommand(group.self, timeMs));
    } catch (error) {
      // Another leader may have done it; if not, the next look does.
      if (!(error instanceof FlotillaError)) onFatal(error);
    }
    this.isProposing = false;
  }
}
