import { endWithError, registeredTelemetry, spanContextOf } from './telemetry.ts';

interface Traced {
  readonly task: string;
  readonly id: string;
  /** Absent for the handler itself. */
  readonly step?: string;
  readonly restarts?: number | undefined;
  /** The context of the run's starter. */
  readonly traceparent: string | undefined;
}

/**
 * Runs a task's handler or a step in a span. It links to the starter, because a signal continues a run in the sender's
 * trace. `failureOf` finds an error that `run` returns instead of throwing it.
 */
export async function traceTask<Result>(
  { task, id, step, restarts, traceparent }: Traced,
  run: () => Promise<Result>,
  failureOf?: (result: Result) => { readonly error: unknown } | undefined,
): Promise<Result> {
  const telemetry = registeredTelemetry();
  if (telemetry === undefined) return await run();
  const starter = traceparent && spanContextOf(telemetry.extract(new Map([['traceparent', traceparent]])));
  const attributes = {
    'flotilla.task.name': task,
    'flotilla.task.run.id': id,
    'flotilla.task.run.restarts': restarts,
    'flotilla.task.step.name': step,
  };
  const options = { attributes, links: starter ? [{ context: starter }] : [] };
  const name = `${step === undefined ? 'run' : 'step'} ${task}`;
  const [span, context] = telemetry.startNamed(name, options, telemetry.active);
  try {
    const result = await telemetry.runIn(context, run);
    const failure = failureOf?.(result);
    if (failure === undefined) span.end();
    else endWithError(span, failure.error);
    return result;
  } catch (error) {
    endWithError(span, error);
    throw error;
  }
}
