import type { VNode } from 'preact';
import type { Projection } from '../api/types.js';
import { Status, type Tone } from '../ui/layout.js';

/** The default of `flotilla doctor --stalled-after`. */
const STALLED_MS = 60_000;

const STATES: Readonly<Record<Projection['state'], { tone: Tone; label: string }>> = {
  mismatched: { tone: 'bad', label: 'Mismatched' },
  'events-missing': { tone: 'bad', label: 'Events missing' },
  failing: { tone: 'bad', label: 'Failing' },
  'not-started': { tone: 'neutral', label: 'Not started' },
  stopped: { tone: 'neutral', label: 'Stopped' },
  rebuilding: { tone: 'info', label: 'Rebuilding' },
  running: { tone: 'good', label: 'Running' },
};

export function isSlow({ batch }: Projection): boolean {
  return batch !== undefined && batch.runningMs > STALLED_MS;
}

export function ProjectionStatus({ projection }: { projection: Projection }): VNode {
  const { state, stalledMs } = projection;
  const { tone, label } = STATES[state];
  if (tone === 'bad') return <Status tone={tone} label={label} />;
  if (isSlow(projection)) return <Status tone="warning" label="Slow batch" />;
  return <Status tone={stalledMs > STALLED_MS ? 'warning' : tone} label={label} />;
}

export function percentOf({ done, total }: NonNullable<Projection['rebuild']>): number {
  return Math.floor((100 * done) / Math.max(1, total));
}
