/** Starts the nodes of an unpacked fixture in this process, with the command lines of its JSON file. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { systemClock } from '../../src/raft-group/index.ts';
import { flotilla } from '../support/processes/command-process.ts';
import { EmbeddedNode } from '../support/processes/embedded-node.ts';
import { freePort, isEphemeral } from '../support/processes/free-ports.ts';
import type { Expected, ExpectedNode } from './expected.ts';
import type { Unpacked } from './fixtures.ts';

export async function start(fixture: Unpacked, { nodes, confirms, beforeStart, afterStart }: Expected): Promise<void> {
  if (confirms !== undefined) rmSync(join(fixture.folder, confirms));
  if (beforeStart !== undefined) await run(fixture, beforeStart);
  for (const { port, args } of nodes) {
    // An outgoing connection can take an ephemeral port, and only the members of a cluster depend on their ports.
    const isMoved = nodes.length === 1 && isEphemeral(port);
    addNode(fixture, { port: isMoved ? await freePort() : port, args });
  }
  await fixture.start();
  if (afterStart !== undefined) await run(fixture, [...afterStart, '-p', String(fixture.nodes[0]?.port)]);
}

export function addNode(fixture: Unpacked, { port, args }: ExpectedNode): void {
  const isImplied = (arg: string | undefined): boolean => arg === '-d' || arg === '-A';
  const further = args.filter((arg, at) => !isImplied(arg) && !isImplied(args[at - 1]));
  const actor = args.includes('-A') ? Number(args[args.indexOf('-A') + 1]) : undefined;
  fixture.addNode(port, withAbsolutePaths(fixture, further), EmbeddedNode, actor);
}

/** Runs a command in the fixture's folder, and fails unless it succeeds. */
export async function run(fixture: Unpacked, args: readonly string[]): Promise<void> {
  const { code, stderr } = await flotilla(withAbsolutePaths(fixture, args), { cwd: fixture.folder });
  assert.equal(code, 0, stderr);
}

/** Moves the wall clock of the nodes in this process. It keeps running from there. */
export function setClock(context: TestContext, utcMs: number): void {
  const offsetMs = utcMs - Date.now();
  context.mock.method(systemClock, 'utcMs', () => Date.now() + offsetMs);
}

/** Stops the wall clock of the nodes in this process, so that no timer becomes due however long the test takes. */
export function stopClock(context: TestContext, utcMs: number): void {
  context.mock.method(systemClock, 'utcMs', () => utcMs);
}

function withAbsolutePaths({ folder, bucketUrl }: Unpacked, args: readonly string[]): string[] {
  return args.map((arg) => {
    if (arg === 'file:///proc/self/cwd/bucket') return bucketUrl;
    return arg.endsWith('.key') ? join(folder, arg) : arg;
  });
}
