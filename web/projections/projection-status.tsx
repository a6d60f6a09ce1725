import type { VNode } from 'preact';
import type { Projection } from '../api/types.ts';
import { Status, type Tone } from '../ui/layout.tsx';

/** The default of `flotilla doctor --stalled-after`. */
const STALLED_MS = 60_000;
/** Three times the longest delay between an instance's retries. */
const RETRY_OVERDUE_MS = 30_000;

const STATES: Readonly<Record<Projection['state'], { tone: Tone; label: string }>> = {
  mismatched: { tone: 'bad', label: 'Mismatched' },
  'events-missing': { tone: 'bad', label: 'Events missing' },
  failing: { tone: 'bad', label: 'Failing' },
  'not-started': { tone: 'neutral', label: 'Not started' },
  stopped: { tone: 'neutral', label: 'Waiting for an instance' },
  // This state also covers the first build.
  rebuilding: { tone: 'info', label: 'Catching up' },
  running: { tone: 'good', label: 'Running' },
};

export function isSlow({ batch }: Projection): boolean {
  return batch !== undefined && batch.runningMs > STALLED_MS;
}

/**
 * The time since a failing projection's last attempt. Instances release the lease between retries, so this is the only
 * sign that one is alive. Undefined during an attempt, and if the current leader has not seen one.
 */
export function sinceAttemptMs({ state, instance, failure }: Projection): number | undefined {
  if (state !== 'failing' || instance !== undefined || !failure?.attempts) return undefined;
  return Math.max(0, Date.now() - Date.parse(failure.last));
}

export function lacksRetries(projection: Projection): boolean {
  const ms = sinceAttemptMs(projection);
  return ms !== undefined && (ms > RETRY_OVERDUE_MS || projection.failure?.endsRun === true);
}

export function ProjectionStatus({ projection }: { projection: Projection }): VNode {
  const { state, stalledMs } = projection;
  const { tone, label } = STATES[state];
  if (lacksRetries(projection)) return <Status tone="bad" label="Failing, not retrying" />;
  if (tone === 'bad') return <Status tone={tone} label={label} />;
  if (isSlow(projection)) return <Status tone="warning" label="Slow batch" />;
  return <Status tone={stalledMs > STALLED_MS ? 'warning' : tone} label={label} />;
}

export function percentOf({ done, total }: NonNullable<Projection['rebuild']>): number {
  return Math.floor((100 * done) / Math.max(1, total));
}
