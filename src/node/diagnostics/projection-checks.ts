import { type Finding, shellCommand } from '../../base/index.ts';
import type { Projection } from '../../state-machines/stream/index.ts';
import type { ProjectionHealth, Stream } from '../../stream/index.ts';

/** Checks the projections of a stream that this node leads. */
export async function checkProjections(stream: string, led: Stream, stalledAfterMs: number): Promise<Finding[]> {
  const checks = led.state.projections.map(async (projection): Promise<Finding[]> => {
    const problem = problemOf(projection, await led.projectionMonitor.healthOf(projection), stalledAfterMs);
    if (problem === undefined) return [];
    const evidence = `projection "${projection.name}" ${problem}`;
    const command = shellCommand`flotilla projection show ${projection.name} --stream ${stream}`;
    return [{ check: 'projection', severity: 'warning', stream, evidence, command }];
  });
  return (await Promise.all(checks)).flat();
}

/** Omits the error's message, which can quote event data that the monitor permission does not cover. */
function problemOf(
  { failure, missed }: Projection,
  { state, lag, stalledMs, batch }: ProjectionHealth,
  stalledAfterMs: number,
): string | undefined {
  if (state === 'mismatched') return 'has a checkpoint from another history, such as before a restore; rebuild or seek';
  if (state === 'events-missing') {
    const what = missed
      ? `event ${missed}, which its filter came to match too late`
      : 'events that retention has removed';
    return `lacks ${what}; rebuild or seek`;
  }
  if (failure !== undefined) {
    const where = failure.eventId === '' ? '' : ` at event ${failure.eventId}`;
    return `has been failing${where} since ${new Date(failure.sinceMs).toISOString()}`;
  }
  if (batch !== undefined && batch.runningMs > stalledAfterMs)
    return `has spent ${secondsOf(batch.runningMs)} on the batch that starts at event ${batch.firstId}`;
  if (stalledMs > stalledAfterMs) {
    const why = state === 'stopped' || state === 'not-started' ? '; no instance is active' : '';
    return `has a lag of ${lag} and has made no progress for ${secondsOf(stalledMs)}${why}`;
  }
  return undefined;
}

function secondsOf(ms: number): string {
  return `${Math.round(ms / 1000)} s`;
}
