import { oneLine } from '../../src/base/index.ts';
import type { ListedRun, RunError, RunInfo, StepInfo } from '../../src/client/index.ts';
import { encode } from '../../src/tasks/index.ts';
import { tableOf } from '../io/output.ts';

/** Longer values are shortened, so that a table stays readable. `--json` prints them whole. */
const VALUE_LENGTH = 200;

/** Gives the values of a run the form in which they are stored. JSON has no `bigint`, and would drop a `Map`. */
export function withPlainValues<Info extends RunInfo>(run: Info): Info {
  return {
    ...run,
    output: encode(run.output).value,
    steps: run.steps.map((step) => ({ ...step, result: encode(step.result).value })),
    signals: run.signals.map((signal) => ({ ...signal, value: encode(signal.value).value })),
  };
}

function valueText(value: unknown): string {
  const text = JSON.stringify(value) ?? '';
  return text.length > VALUE_LENGTH ? `${text.slice(0, VALUE_LENGTH).toWellFormed()}…` : text;
}

function cellsOf(values: readonly (string | Date | undefined)[]): string[] {
  return values.map((value) => (value instanceof Date ? value.toISOString() : oneLine(value || '-')));
}

export function runsText(runs: readonly ListedRun[]): string {
  const rows = runs.map(({ id, state, tenant, createdAt, wakeAt, waitingFor, error, errors }) =>
    cellsOf([id, state, tenant, createdAt, waitingFor.join(', '), wakeAt, (error ?? errors.at(-1))?.message]),
  );
  return tableOf([['RUN', 'STATE', 'TENANT', 'CREATED', 'WAITS FOR', 'WAKES', 'LAST ERROR'], ...rows]);
}

export function runText(run: RunInfo): string {
  const { parent, error, steps } = run;
  const facts = {
    task: run.task,
    run: run.id,
    state: run.state,
    'waits for': run.waitingFor.join(', '),
    wakes: run.wakeAt,
    tenant: run.tenant,
    priority: run.priority > 0 ? String(run.priority) : '',
    tags: run.tags.join(', '),
    parent: parent && `${parent.id} of task ${parent.task}`,
    created: run.createdAt,
    started: run.startedAt,
    ended: run.endedAt,
    restarts: run.restarts > 0 ? String(run.restarts) : '',
    attempts: String(run.attempts),
    input: valueText(run.input),
    progress: valueText(run.progress),
    'unread signals': run.signals
      .flatMap(({ name, isRead, error }) => (isRead ? [] : error ? `${name} (invalid: ${error})` : name))
      .join(', '),
    output: valueText(run.output),
    error: error?.message,
  };
  const rows = Object.entries(facts).flatMap(([title, value]) => (value ? [cellsOf([title, value])] : []));
  const stepTable = tableOf([
    ['STEP', 'KIND', 'STATE', 'STARTED', 'ENDED', 'DETAIL'],
    ...steps.map((step) => stepRow(step, run)),
  ]);
  return [tableOf(rows), ...(steps.length > 0 ? [stepTable] : []), ...run.errors.map(errorText)].join('\n');
}

function stepRow(step: StepInfo, { endedAt }: RunInfo): string[] {
  if (step.state === 'open' && endedAt) return cellsOf([step.name, step.kind, 'not finished', step.startedAt, '', '']);
  return cellsOf([step.name, step.kind, step.state, step.startedAt, step.endedAt, detailOf(step)]);
}

function detailOf({ error, children, wakeAt, result }: StepInfo): string {
  if (error !== undefined) return error.message;
  if (children !== undefined)
    return `${children.succeeded} of ${children.ids.length} runs of ${children.task} succeeded`;
  return wakeAt === undefined ? valueText(result) : `until ${wakeAt.toISOString()}`;
}

function errorText({ at, name, message, stack = `${name}: ${message}` }: RunError & { readonly at: Date }): string {
  const lines = stack.split(/\r?\n/).map((line) => `  ${oneLine(line)}\n`);
  return `An attempt failed at ${at.toISOString()}:\n${lines.join('')}`;
}
