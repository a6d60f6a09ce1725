import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../src/client/index.ts';
import { listBackupHistories } from '../../src/offline/index.ts';
import { type CliOptions, runCli } from '../support/processes/cli.ts';
import { until } from '../support/until.ts';

export async function textsOf(client: FlotillaClient): Promise<string[]> {
  const texts: string[] = [];
  for await (const event of client.read()) texts.push(event.text());
  return texts;
}

/** Appends one event per text, tagged with it. */
export async function write(client: FlotillaClient, ...texts: string[]): Promise<void> {
  for (const data of texts) await client.produce({ namespace: '/a', data, tags: [`text:${data}`] });
}

/** Returns a time after every earlier record and before every later one. Log time is rounded up. */
export async function momentBetween(): Promise<number> {
  const utcMs = Date.now() + 20;
  await until('the clock has advanced', () => Date.now() > utcMs + 20);
  return utcMs;
}

/** Waits until the bucket has everything that the client's stream has committed. */
export async function untilUploaded(
  client: FlotillaClient,
  location: { url: string; backupKey?: string },
): Promise<void> {
  const [{ incarnation }, last] = [await client.stream(), await lastChangeOf(client)];
  await until('the stream is uploaded', async () =>
    (await listBackupHistories(location))
      .flatMap(({ streams }) => streams)
      .some((stream) => stream.incarnation === incarnation && stream.lastIndex >= last),
  );
}

async function lastChangeOf(client: FlotillaClient): Promise<number> {
  let last = 0;
  for await (const part of client.readLog())
    for (const { kind, index } of part.kind === 'records' ? part.records : [])
      if (kind !== 'no-op' && kind !== 'configuration') last = index;
  return last;
}

/** Runs a command, checks its exit code, and returns stderr followed by stdout. */
export async function outputOf(args: readonly string[], exit = 0, options?: CliOptions): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, options);
  assert.equal(code, exit, stderr + stdout);
  return stderr + stdout;
}
