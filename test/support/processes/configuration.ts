/** Helpers that resolve a configuration as the server does. */
import assert from 'node:assert/strict';
import { type ConfigInput, resolveConfig, type ServerConfig } from '../../../src/node/config/index.ts';

export type Given = Partial<ConfigInput> & { readonly file?: string };

export async function resolved({ file, ...given }: Given): Promise<ServerConfig> {
  const resolution = await attempt({ ...given, ...(file === undefined ? {} : { file }) });
  assert.ok('config' in resolution, JSON.stringify(resolution));
  return resolution.config;
}

export async function problems(given: Given): Promise<readonly string[]> {
  const resolution = await attempt(given);
  assert.ok('problems' in resolution, JSON.stringify(resolution));
  return resolution.problems;
}

function attempt({ flags = {}, env = {}, readFile, file }: Given) {
  return resolveConfig({
    flags: file === undefined ? flags : { ...flags, config: 'f.yaml' },
    env,
    readFile: readFile ?? (() => file ?? ''),
  });
}

/** Asserts that the configuration has exactly one problem and that its message contains all `words`. */
export async function assertRejected(given: Given, ...words: string[]): Promise<void> {
  const found = await problems(given);
  assert.equal(found.length, 1, JSON.stringify(found));
  for (const word of words) assert.ok(found[0]?.includes(word), `${JSON.stringify(word)} is missing in: ${found[0]}`);
}
