import { Command } from 'commander';
import { FlotillaError, hasCode } from '../../src/base/index.ts';
import { defineTask, type FlotillaClient, type GroupInfo, type Run, type Task } from '../../src/client/index.ts';
import {
  checkTaskName,
  encode,
  groupOfTask,
  parseValue,
  RUN_STATES,
  runNamespace,
  TASK_LIMITS,
  taskOfGroup,
} from '../../src/tasks/index.ts';
import { collect } from '../command-word.ts';
import { tagsOf } from '../io/filter-options.ts';
import { addLiteralOption } from '../io/literal-values.ts';
import {
  clientCommand,
  durationOf,
  durationOrZeroOf,
  listingCommand,
  Settings,
  withClient,
  withReader,
} from '../io/options.ts';
import { note, printResult, tableOf } from '../io/output.ts';
import { readTextFile } from '../io/text-file.ts';
import { runsText, runText, withPlainValues } from './run-text.ts';

/** `flotilla task …`: starts, inspects and controls the runs of tasks. */
export function taskCommand(): Command {
  return new Command('task')
    .description('start, find, signal, cancel and retry the runs of tasks')
    .addCommand(listCommand())
    .addCommand(runsCommand())
    .addCommand(startCommand())
    .addCommand(showCommand())
    .addCommand(waitCommand())
    .addCommand(progressCommand())
    .addCommand(signalCommand())
    .addCommand(cancelCommand())
    .addCommand(retryCommand());
}

function listCommand(): Command {
  const help = `BACKLOG counts the jobs that are due, including the running ones.

Example:
  $ flotilla task list`;
  const command = listingCommand("list a stream's tasks", help);
  return command.action(async () => {
    const settings = new Settings(command);
    const { limit, after = '' } = settings.page();
    // The consumer groups of tasks share a prefix, so they are adjacent.
    const groups = await withReader(settings, (client) => client.groups({ limit, after: groupOfTask(after) }));
    const tasks = groups.flatMap(({ name: group, members, inFlight, backlog }) => {
      const name = taskOfGroup(group);
      return name === undefined ? [] : { name, workers: members.length, running: inFlight, backlog };
    });
    const rows = tasks.map((task) => Object.values(task).map(String));
    await printResult(settings.flag('json') ? tasks : tableOf([['TASK', 'WORKERS', 'RUNNING', 'BACKLOG'], ...rows]));
  });
}

function namedCommand(verb: string, description: string, help: string): Command {
  return clientCommand(verb, description, help)
    .argument('<name>', 'task name')
    .option('--json', 'print the result as JSON');
}

function settingsOf(command: Command, name: string): Settings {
  const settings = new Settings(command);
  settings.checkedArgument('name', () => checkTaskName(name));
  return settings;
}

/** Rejects if no worker or starter has created the task, so that a misspelled name is noticed. */
async function queueOf(client: FlotillaClient, name: string): Promise<GroupInfo | undefined> {
  try {
    return await client.group(groupOfTask(name)).info();
  } catch (error) {
    // A key that may only start runs cannot see the consumer group. Its start is refused if there is none.
    if (hasCode(error, 'PERMISSION_DENIED')) return undefined;
    if (!(error instanceof FlotillaError) || error.reason !== 'UNKNOWN_GROUP') throw error;
    throw new FlotillaError('NOT_FOUND', `task "${name}" not found; its first worker creates it`);
  }
}

function runsCommand(): Command {
  const help = `The most recently changed runs come first, and waiting runs in the order in which
they wake. With --json, each run has the cursor for --after.

Example:
  $ flotilla task runs onboard --state failed`;
  const command = namedCommand('runs', "list a task's runs", help)
    .option('--state <state>', RUN_STATES.join(', '))
    .option('--tenant <tenant>', 'list only the runs of this tenant')
    .option('-l, --limit <number>', `maximum number of runs (default: ${TASK_LIMITS.page})`)
    .option('--after <cursor>', 'continue after the run with this cursor');
  return command.action(async (name: string) => {
    const settings = settingsOf(command, name);
    const state = settings.word('state', RUN_STATES);
    const limit = settings.integer('limit', 1, TASK_LIMITS.pageMax) ?? TASK_LIMITS.page;
    const selection = { state, limit, tenant: settings.text('tenant'), after: settings.text('after') };
    const runs = await withReader(settings, async (client) => {
      const page = await client.task(defineTask(name)).list(selection);
      if (page.length === 0) await queueOf(client, name);
      return page;
    });
    if (settings.flag('json')) return await printResult(runs.map(withPlainValues));
    await printResult(runsText(runs));
    if (runs.length === limit) note(`there may be more runs; continue with --after ${runs.at(-1)?.cursor}`);
  });
}

function addValueOptions(command: Command, what: string, byDefault: string): Command {
  return command
    .option('-d, --data <json>', `${what} as JSON (default: ${byDefault})`)
    .option('-f, --file <file>', `read ${what} from a JSON file`);
}

function jsonOf(settings: Settings): unknown {
  if (!settings.isGiven('file')) return settings.parsed('data', (text) => parseValue(text, 'JSON'));
  if (settings.isGiven('data')) settings.reject('file', 'cannot be combined with -d');
  return settings.parsed('file', (path) => parseValue(readTextFile(path), 'JSON'));
}

function startCommand(): Command {
  const help = `Prints the run's id. With --wait, the id goes to stderr, and the output is printed
instead. The worker validates the input, and fails the run if it is invalid.

Example:
  $ flotilla task start extract -d '{"url":"s3://docs/7"}' --id 7 --wait 1m`;
  const command = addValueOptions(namedCommand('start', 'start a run', help), 'the input', 'none')
    .option('--id <id>', 'id of the run; nothing is started if it is taken (default: random)')
    .option('--tenant <tenant>', 'tenant of the run; required if the task has tenants')
    .option('--tag <tag>', 'tag, such as customer:c1; repeatable', collect)
    .option('--priority <number>', `from 0 to ${TASK_LIMITS.priority}; higher starts first (default: 0)`)
    .option('--delay <duration>', 'start no earlier than this')
    .option('--wait <duration>', 'wait up to this long for the run to end');
  return addLiteralOption(command).action(async (name: string) => {
    const settings = settingsOf(command, name);
    const input = jsonOf(settings);
    const timeoutMs = settings.parsed('wait', durationOf);
    const options = {
      id: settings.checkedText('id', (id) => runNamespace({ task: name, id })),
      tags: tagsOf(settings, 'tag'),
      priority: settings.integer('priority', 0, TASK_LIMITS.priority),
      delayMs: settings.parsed('delay', durationOrZeroOf),
    };
    await withClient(settings, async (client) => {
      const run = await (await taskToStart(settings, client, name)).start(input, options);
      const { id, isDuplicate } = run;
      if (isDuplicate) note(`nothing was started, because task ${name} already has the run ${id}`);
      if (timeoutMs === undefined) return await printResult(settings.flag('json') ? { id, isDuplicate } : `${id}\n`);
      note(`waiting for run ${id}`);
      await printOutput(settings, run, timeoutMs);
    });
  });
}

async function taskToStart(settings: Settings, client: FlotillaClient, name: string): Promise<Task> {
  const tenant = settings.text('tenant');
  const queue = await queueOf(client, name);
  if (queue?.fairness && tenant === undefined) settings.missing('tenant', `; task ${name} has tenants`);
  return client.task(defineTask(name, { tenant: tenant === undefined ? undefined : () => tenant }));
}

async function printOutput(settings: Settings, run: Run, timeoutMs: number | undefined): Promise<void> {
  const { value: output } = encode(await run.result({ timeoutMs }));
  if (settings.flag('json')) await printResult({ id: run.id, output });
  else if (output !== undefined) await printResult(`${JSON.stringify(output, undefined, 2)}\n`);
}

/** `prepare` reads the flags before anything connects, and returns what to do with the run. */
function runCommand(
  command: Command,
  connect: typeof withClient<void>,
  prepare: (settings: Settings, ...rest: string[]) => (run: Run, client: FlotillaClient, name: string) => Promise<void>,
): Command {
  return command.action(async (name: string, id: string, ...rest: string[]) => {
    const settings = settingsOf(command, name);
    settings.checkedArgument('id', () => runNamespace({ task: name, id }));
    const act = prepare(settings, ...rest);
    await connect(settings, (client) => act(client.task(defineTask(name)).get(id), client, name));
  });
}

function identifiedCommand(verb: string, description: string, help: string, more = ''): Command {
  const example = `Example:\n  $ flotilla task ${verb} onboard ann@example.org${more}`;
  return namedCommand(verb, description, `${help}\n\n${example}`).argument('<id>', 'run id');
}

function showCommand(): Command {
  const help = 'Long values are shortened. With --json, the record is complete.';
  const command = identifiedCommand('show', "show a run's state, values, steps and errors", help);
  return runCommand(command, withReader, (settings) => async (run) => {
    const info = withPlainValues(await run.info());
    await printResult(settings.flag('json') ? info : runText(info));
  });
}

function waitCommand(): Command {
  const help = 'Exits with code 1 if the run fails or is cancelled, and with code 4 if it has not\nended in time.';
  const command = identifiedCommand('wait', 'wait until a run has ended, and print its output', help, ' --wait 1m');
  command.option('--wait <duration>', 'maximum time to wait (default: no limit)');
  return runCommand(command, withClient, (settings) => {
    const timeoutMs = settings.parsed('wait', durationOf);
    return (run) => printOutput(settings, run, timeoutMs);
  });
}

function progressCommand(): Command {
  const help = 'Prints each value as a line of JSON. With --json, each line also has the cursor for\n--after.';
  const command = identifiedCommand('progress', "follow a run's progress until it has ended", help);
  command.option('--after <cursor>', 'continue after the value with this cursor');
  return runCommand(command, withClient, (settings) => async (run) => {
    for await (const update of run.progress({ after: settings.text('after') }))
      await printResult(`${JSON.stringify(settings.flag('json') ? update : (update.value ?? null))}\n`);
  });
}

function signalCommand(): Command {
  const help = `The command fails if the run has ended. Without --id, it also fails if the step has
a signal or has timed out. The worker validates the value, and ignores an invalid one.`;
  const command = identifiedCommand('signal', "send a value to a run's waitFor() step", help, ' approval -d true');
  addValueOptions(command, 'the value', 'true')
    .argument('<signal>', 'name of the signal')
    .option('--id <id>', 'id of the signal; those with different ids queue, and a repeated one is ignored')
    .option('--start <json>', 'start the run with this input if it does not exist or has succeeded')
    .option('--tenant <tenant>', 'tenant of the run; required with --start if the task has tenants');
  return runCommand(command, withClient, (settings, signal = '') => {
    const given = jsonOf(settings);
    const value = given === undefined ? true : given;
    const id = settings.text('id');
    const start = settings.parsed('start', (text) => ({ input: parseValue(text, 'JSON') }));
    if (start !== undefined && id === undefined) settings.missing('id', ' with --start');
    return async (known, client, name) => {
      const run = start === undefined ? known : (await taskToStart(settings, client, name)).get(known.id);
      const why = `run ${run.id} has ended${id ? '' : `, or its step "${signal}" has a signal or has timed out`}`;
      if (!(await run.send(signal, value, { id, start })))
        throw new FlotillaError('CONDITION_FAILED', `nothing was sent: ${why}`);
      if (start === undefined && !(await run.info()).steps.some((step) => step.signal === signal))
        note(`the run has no step "${signal}" so far; it keeps the signal in case it reaches one`);
      await printResult(settings.flag('json') ? { id: run.id, signal } : `Sent ${signal} to run ${run.id}\n`);
    };
  });
}

function cancelCommand(): Command {
  const help =
    'A running handler is aborted, and no compensation runs. The command fails if the\nrun has succeeded or failed.';
  const command = identifiedCommand('cancel', 'cancel a run and its children', help);
  return runCommand(command, withClient, (settings) => async (run) => {
    const state = await run.cancel();
    if (state !== 'cancelled')
      throw new FlotillaError('CONDITION_FAILED', `run ${run.id} was not cancelled, because it has ${state}`);
    await printResult(settings.flag('json') ? { id: run.id, state } : `Cancelled run ${run.id}\n`);
  });
}

function retryCommand(): Command {
  const help = `Steps that have succeeded keep their results, also in the run's children. If a step
has started after the failure, it may have undone them, so you must then pass
--restart or --no-restart.`;
  const command = identifiedCommand('retry', 'open a failed or cancelled run again', help);
  command.option('--restart', 'repeat all steps under new idempotency keys');
  command.option('--no-restart', 'keep the results, even if a step has started after the failure');
  return runCommand(command, withClient, (settings) => async (run) => {
    // The two flags share one value.
    const restart = settings.isGiven('no-restart') ? settings.flag('restart') : undefined;
    await run.retry({ restart });
    await printResult(settings.flag('json') ? { id: run.id, restart: restart === true } : `Retrying run ${run.id}\n`);
  });
}
