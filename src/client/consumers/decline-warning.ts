import { LIMITS, toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { pause } from '../connection/signals.ts';
import { warnOnce } from '../options/warnings.ts';

/** A worker either does not select an event's kind, or cannot read it or an event that its handler needs. */
export type DeclineCause = 'unselected' | 'unreadable';

const REMEDIES: Readonly<Record<DeclineCause, string>> = {
  unselected: 'start a worker that does, or after a rollback call setFilter() on the group to skip such events',
  unreadable: 'start a worker with the newer definitions, or fix the cause and call retryNow(), or call parkNow()',
};

/** Warns if events that a worker has declined are waiting. During a deployment, a newer worker takes them instead. */
export class DeclineWarning {
  private readonly context: ClientContext;
  private readonly group: string;
  private readonly stop: AbortSignal;
  private readonly warned = new Set<DeclineCause>();
  /** The latest reason for each cause since the last check. */
  private readonly unchecked = new Map<DeclineCause, string>();
  private isChecking = false;

  constructor(context: ClientContext, group: string, stop: AbortSignal) {
    this.context = context;
    this.group = group;
    this.stop = stop;
  }

  /** Call when the leader has confirmed that an event was declined. */
  declined(cause: DeclineCause, reason: string): void {
    if (this.warned.has(cause)) return;
    this.unchecked.set(cause, reason);
    if (!this.isChecking) void this.check();
  }

  private async check(): Promise<void> {
    const { group, stop, unchecked } = this;
    this.isChecking = true;
    while (unchecked.size > 0 && !stop.aborted) {
      // A new release extends the filter before its first worker has joined.
      await pause(LIMITS.takeoverWaitMs, [stop]);
      const reasons = [...unchecked];
      unchecked.clear();
      const areWaiting = await this.areWaiting();
      for (const [cause, reason] of reasons) {
        if (areWaiting === undefined) unchecked.set(cause, reason);
        if (!areWaiting || this.warned.has(cause)) continue;
        this.warned.add(cause);
        const problem = `consumer group ${group} has declined events, which block their ordering keys: ${reason}`;
        warnOnce('FLOTILLA_DECLINED_EVENTS', `${problem}; ${REMEDIES[cause]}`);
      }
    }
    this.isChecking = false;
  }

  /** Undefined if the cluster did not answer. */
  private async areWaiting(): Promise<boolean | undefined> {
    const { context, group: name, stop: signal } = this;
    const request = { stream: context.stream, name };
    try {
      const { group } = await callWithRetry(context, proto.GroupServiceDefinition, 'getGroup', request, { signal });
      return group?.declined !== 0;
    } catch (error) {
      // A worker need not have the permission to ask.
      return toFlotillaError(error).code === 'PERMISSION_DENIED' ? true : undefined;
    }
  }
}
