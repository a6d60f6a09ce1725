/** The CLI, with one process per call. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Api, Query } from './api.ts';
import { linesOf } from './http.ts';

export interface Target {
  readonly checkout: string;
  readonly host: string;
  readonly stream: string;
}

async function run(args: readonly string[], input = ''): Promise<string[]> {
  const running = promisify(execFile)(process.execPath, args, { maxBuffer: 2 ** 28 });
  running.child.stdin?.end(input);
  return (await running).stdout.split('\n').slice(0, -1);
}

/** Runs the smallest program that uses the plain client. The CLI's reference includes its time. */
export function runScript({ checkout, host, stream }: Target, id: string): Promise<unknown> {
  const script = 'new (require(process.argv[1]).FlotillaClient)({ url: process.argv[2] }).get(process.argv[3])';
  return run(['-e', script, join(checkout, 'dist/client.cjs'), `flotilla://${host}/${stream}`, id]);
}

function flagsOf({ glob, startAfter, latest, ...rest }: Query): string[] {
  const flags = Object.entries({ namespace: glob, 'start-after': startAfter, ...rest });
  return [...flags.flatMap(([name, value]) => (value ? [`--${name}=${value}`] : [])), ...(latest ? ['--latest'] : [])];
}

export function cliApi({ checkout, host, stream }: Target): Api {
  const flotilla = (words: string, args: readonly string[], input?: string): Promise<string[]> =>
    run([join(checkout, 'cli/flotilla.cjs'), ...words.split(' '), ...args, '-H', host, '--stream', stream], input);
  const count = async (words: string, ...args: string[]): Promise<number> =>
    (await flotilla(words, [...args, '--json'])).length;
  return {
    read: (query) => count('consume', ...flagsOf(query)),
    get: (id) => count('get', id),
    namespaces: (glob) => count('namespaces', glob, '--limit=0'),
    trace: (id) => count('trace', id),
    scheduled: () => count('scheduled list', '--limit=0'),
    appendEach: (events) => flotilla('produce', ['--ndjson'], linesOf(events)),
    import: (events) => flotilla('import', [], linesOf(events)),
    work: (group, jobs) => count('consume', '--tail', '--group', group, `--limit=${jobs}`),
    async enqueue(group, [job], unique) {
      const flags = ['-n', job?.namespace ?? '', '-f', '-', ...(unique ? ['--unique'] : [])];
      return (await flotilla('group jobs enqueue', [group, ...flags], JSON.stringify(job?.data))).join();
    },
    job: (group, id) => flotilla('group jobs show', [group, id]),
    cancel: (group, id) => flotilla('group jobs cancel', [group, id]),
  };
}
