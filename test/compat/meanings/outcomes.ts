import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { releaseBuild } from '../../cluster/compat/release-build.ts';
import { ROOT } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { scratchRoot } from '../../support/scratch-root.ts';
import type { Program } from './programs.ts';

const RUNNER = fileURLToPath(new URL('run-programs.ts', import.meta.url));

export interface Outcome {
  /** The values that the program passed to `observe`, and the code of its `error`. Builds must agree on these. */
  readonly observed: Readonly<Record<string, unknown>>;
  /** The texts of warnings and errors, which may change. */
  readonly messages: readonly string[];
}

/** Runs the programs in one process, with a release or else with the current code. */
export async function outcomesOf(programs: readonly Pick<Program, 'source'>[], release?: string): Promise<Outcome[]> {
  const root = release === undefined ? ROOT : await releaseBuild(release);
  const cwd = await mkdtemp(join(scratchRoot(), 'meanings-'));
  try {
    await writeFile(join(cwd, 'sources.json'), JSON.stringify(programs.map(({ source }) => source)));
    const args = [RUNNER, String(await freePort()), root];
    // The commands must not see the developer's variables or contexts.
    const env = { XDG_CONFIG_HOME: cwd };
    // In so short a run, the optimizing compiler costs more CPU time than it saves.
    const child = spawn(process.execPath, ['--no-opt', ...args], { cwd, env, stdio: ['ignore', 'ignore', 'pipe'] });
    const [stderr, [code]] = await Promise.all([text(child.stderr), once(child, 'exit')]);
    assert.equal(code, 0, stderr);
    return JSON.parse(await readFile(join(cwd, 'outcomes.json'), 'utf8'));
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}
