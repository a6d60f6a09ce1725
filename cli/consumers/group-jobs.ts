import { Command } from 'commander';
import { FlotillaError, JOB_REASON_TEXTS, oneLine } from '../../src/base/index.ts';
import type { GroupJob, JobFailure } from '../../src/client/index.ts';
import { parseEventId } from '../../src/event/index.ts';
import { collect } from '../command-word.ts';
import { printerFor } from '../events/event-printer.ts';
import { clientCommand, durationOf, Settings, withClient, withReader } from '../io/options.ts';
import { eventsText, Output, printResult, tableOf } from '../io/output.ts';
import { enqueueCommand } from './enqueue-job.ts';
import { checkName, type Family, NOUNS } from './group-parked.ts';

/** `flotilla group jobs …`: manages the jobs of a consumer group. */
export function jobsCommand(family: Family = 'group'): Command {
  return new Command('jobs')
    .description('enqueue, list, find, wait for, retry, park and cancel jobs')
    .addCommand(enqueueCommand(family))
    .addCommand(listCommand(family))
    .addCommand(showCommand(family))
    .addCommand(waitCommand(family))
    .addCommand(changeCommand(family, 'retry'))
    .addCommand(changeCommand(family, 'park'))
    .addCommand(cancelCommand(family));
}

function listCommand(family: Family): Command {
  const help = `An event is running, retrying after a failure, or declined because no connected
consumer knows it. Failures are listed first. Unless an event is running, ATTEMPT is
the number of its next attempt. A waiting event is postponed, throttled, or parked
with --hold-on-park. BEHIND counts the later events of its ordering KEY.

Example:
  $ flotilla ${family} jobs list billing`;
  const command = clientCommand('list', 'list events with their attempt, last error and next try', help)
    .argument('<name>', `${NOUNS[family]} name`)
    .option('-l, --limit <number>', 'maximum number of events (default and maximum: 1000)')
    .option('--json', 'print a JSON array');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const limit = settings.integer('limit', 0, Number.MAX_SAFE_INTEGER);
    const jobs = await withReader(settings, (client) => client.group(name).jobs({ limit }));
    const titles = [...TITLES, ...Object.keys(queueOf(jobs[0] ?? {})).map((each) => each.toUpperCase()), 'LAST ERROR'];
    await printResult(settings.flag('json') ? jobs : tableOf([titles, ...jobs.map(rowOf)]));
  });
}

const TITLES = ['EVENT', 'STATE', 'ATTEMPT', 'NEXT TRY', 'CONSUMER', 'NAMESPACE', 'REASON', 'KEY', 'BEHIND'];

/** Priorities are numbered from 1, as in `flotilla group show`. */
function queueOf({ priority, tenant }: Pick<GroupJob, 'priority' | 'tenant'>): Record<string, string> {
  return { ...(priority !== undefined && { priority: String(priority + 1) }), ...(tenant !== undefined && { tenant }) };
}

function rowOf(job: GroupJob): string[] {
  const { id, state, attempt, nextTryAt, consumer, namespace, reason, key, lastError } = job;
  const behind = `${job.behind}${job.behindComplete ? '' : '+'}`;
  const attemptText = state === 'running' || reason === 'parked' ? String(attempt) : `${attempt} (next)`;
  const cells = [id, state, attemptText, nextTryAt?.toISOString(), consumer, namespace, reason, key, behind];
  return [...cells, ...Object.values(queueOf(job)), lastError].map((cell) => oneLine(cell || '-'));
}

const CHANGES = {
  retry: {
    description: 'retry failed or declined events now',
    ids: 'event id; repeatable (default: all failed events)',
    done: 'Retrying',
    method: 'retryNow',
  },
  park: {
    description: 'park retrying or declined events, so that later events can run',
    ids: 'event id; repeatable (required)',
    done: 'Parked',
    method: 'parkNow',
  },
} as const;

function changeCommand(family: Family, word: keyof typeof CHANGES): Command {
  const { description, ids: idHelp, done, method } = CHANGES[word];
  const help = `Running events are not affected.\n\nExample:\n  $ flotilla ${family} jobs ${word} billing --id 12345.1`;
  const command = clientCommand(word, description, help)
    .argument('<name>', `${NOUNS[family]} name`)
    .option('--id <id>', idHelp, collect)
    .option('--json', 'print the result as JSON');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const ids = settings.list('id') ?? [];
    settings.checked('id', () => ids.map((id) => parseEventId(id, 'id')));
    if (word === 'park' && ids.length === 0) settings.missing('id');
    const count = await withClient(settings, (client) =>
      ids.length === 0 ? client.group(name).retryNow() : client.group(name)[method]({ ids }),
    );
    const text = `${done} ${eventsText(count)} of ${family} ${name}\n`;
    await printResult(settings.flag('json') ? { count } : text);
  });
}

function jobCommand(family: Family, word: string, description: string, help: string): Command {
  return clientCommand(word, description, `${help}\n\nExample:\n  $ flotilla ${family} jobs ${word} billing 12345.1`)
    .argument('<name>', `${NOUNS[family]} name`)
    .argument('<id>', 'event id')
    .option('--json', 'print the result as JSON');
}

function checkedJob(command: Command, name: string, id: string): Settings {
  const settings = new Settings(command);
  checkName(settings, name);
  settings.checkedArgument('id', () => parseEventId(id, 'id'));
  return settings;
}

function showCommand(family: Family): Command {
  const help = `A job is scheduled, waiting, running, retrying, declined, parked, missed, cancelled
or finished.`;
  const command = jobCommand(family, 'show', 'show the state and the failures of any job', help);
  return command.action(async (name: string, id: string) => {
    const settings = checkedJob(command, name, id);
    const job = await withReader(settings, (client) => client.group(name).job(id));
    const { namespace, state, attempt, nextTryAt, consumer, lastError } = job;
    const reason = job.reason === undefined ? '' : `${job.reason} (${JOB_REASON_TEXTS[job.reason]})`;
    const rows = Object.entries({
      event: job.id,
      namespace,
      state,
      reason,
      ...queueOf(job),
      attempt: attempt > 0 ? String(attempt) : '',
      consumer,
      'next try': nextTryAt?.toISOString() ?? '',
      'last error': lastError,
    });
    const shown = rows.flatMap(([title, value]) => (value === '' ? [] : [[title, oneLine(value)]]));
    await printResult(settings.flag('json') ? job : tableOf(shown) + job.failures.map(failureText).join(''));
  });
}

function failureText({ attempt, at, consumer, error }: JobFailure): string {
  const lines = error.split(/\r?\n/).map((line, number) => `${number === 0 ? '  ' : '    '}${oneLine(line.trim())}\n`);
  return `\nAttempt ${attempt} failed at ${at.toISOString()} on ${oneLine(consumer)}:\n${lines.join('')}`;
}

function waitCommand(family: Family): Command {
  const help = `Prints the events of the job's response, if it has one. Exits with code 1 if the job
is parked, cancelled or deleted, and with code 4 if it has not ended in time.

Example:
  $ flotilla ${family} jobs wait billing 12345.1 --wait 1m`;
  const command = clientCommand('wait', 'wait until a job has finished', help)
    .argument('<name>', `${NOUNS[family]} name`)
    .argument('<id>', 'event id')
    .option('--wait <duration>', 'maximum time to wait (default: no limit)')
    .option('--json', 'print one JSON object per event');
  return command.action(async (name: string, id: string) => {
    const settings = checkedJob(command, name, id);
    const timeoutMs = settings.parsed('wait', durationOf);
    const output = new Output();
    const print = printerFor({ json: settings.flag('json'), verbose: settings.flag('verbose') }, output);
    for (const event of await withClient(settings, (client) => client.group(name).waitFor(id, { timeoutMs })))
      await print(event);
    await output.flush();
  });
}

function cancelCommand(family: Family): Command {
  const effect =
    family === 'webhook'
      ? 'its request is aborted, but the\ntarget may still process it'
      : 'its handler is aborted, and its\nresponse is not stored';
  const help = `The job is not delivered again. If it is running, ${effect}.
The command fails if the job is finished.`;
  const command = jobCommand(family, 'cancel', 'cancel a job', help);
  return command.action(async (name: string, id: string) => {
    const settings = checkedJob(command, name, id);
    const state = await withClient(settings, (client) => client.group(name).cancel(id));
    if (state !== 'cancelled')
      throw new FlotillaError('CONDITION_FAILED', `job ${id} was not cancelled, because it is ${state}`);
    await printResult(settings.flag('json') ? { state } : `Cancelled job ${id} of ${family} ${name}\n`);
  });
}
