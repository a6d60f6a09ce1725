/** The pages of docs/, for tests that do what they say. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ClusterNode } from './processes/cluster-node.js';
import { CommandProcess, ROOT } from './processes/command-process.js';

/** A block of code on a page. */
export interface Block {
  readonly language: string;
  readonly text: string;
  /** The last program that is named above it, such as `bank.mjs`. */
  readonly file: string;
}

/** The blocks of a page, such as `guides/jobs.md`, in which localhost:3000 is a node, and localhost:4000 its HTTP. */
export function blocksOf(page: string, { address }: Pick<ClusterNode, 'address'>): Block[] {
  const httpAddress = address.replace(/\d+$/, (port) => String(Number(port) + 1000));
  const text = readFileSync(join(ROOT, 'docs', page), 'utf8')
    .replaceAll('localhost:3000', address)
    .replaceAll('localhost:4000', httpAddress);
  return [...text.matchAll(/^```(\w+)\n(.*?)^```/gms)].map(({ 1: language = '', 2: block = '', index }) => {
    const files = [...text.slice(0, index).matchAll(/`([\w-]+\.(?:mjs|py))`/g)];
    return { language, text: block, file: files.at(-1)?.[1] ?? '' };
  });
}

/** What the first program of a page prints that has these words. */
export async function outputOf(page: string, words: string, node: Pick<ClusterNode, 'address'>): Promise<string> {
  const program = blocksOf(page, node).find(({ language, text }) => language === 'js' && text.includes(words));
  assert.ok(program !== undefined, `${page} has no program with ${words}`);
  // From here `flotilla/client` is that of this checkout.
  const options = ['--input-type=module', '--eval', program.text];
  return (await promisify(execFile)(process.execPath, options, { cwd: ROOT })).stdout;
}

/**
 * Saves the programs of a page, and enters its commands: each prints what stands there. `…` stands for any text in a
 * line, or for any lines.
 * @param folder where all of it happens; the package is in its node_modules, or in those of a folder above
 * @param command the file of the command line
 */
export async function followPage(
  page: string,
  node: Pick<ClusterNode, 'address' | 'port'>,
  { folder, command }: { readonly folder: string; readonly command: string },
): Promise<void> {
  const blocks = blocksOf(page, node);
  for (const { language, text, file } of blocks) if (language === 'js') writeFileSync(join(folder, file), text);
  const entries = blocks
    .filter(({ language }) => language === 'console')
    .flatMap(({ text }) => [...text.matchAll(/^\$ (.*)\n((?:(?!\$ ).*\n)*)/gm)]);
  assert.ok(entries.length > 2);
  const options = { cwd: folder, env: { FLOTILLA_CLIENT_PORT: String(node.port) } };
  for (const [, line = '', output = ''] of entries)
    await enter(line.replace('npx flotilla', command).replace(/\bcurl /, 'curl -sS --fail '), output, options);
}

/** `^C` at the end of the output is pressed when all before it is there. */
async function enter(
  line: string,
  output: string,
  options: { readonly cwd: string; readonly env: Readonly<Record<string, string>> },
): Promise<void> {
  const process = new CommandProcess('/bin/sh', ['-c', `exec ${line}`], options);
  const expected = output.replace(/\^C\n$/, '');
  if (expected !== output) {
    await process.says(expected);
    process.kill('SIGINT');
  }
  const { code, stdout, stderr } = await process.result();
  assert.deepEqual({ code, stderr }, { code: 0, stderr: '' }, line);
  const printed = timeless(stdout);
  if (!patternOf(timeless(expected)).test(printed)) assert.equal(printed, timeless(expected), line);
}

function patternOf(output: string): RegExp {
  const texts = output.split('…').map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'));
  return new RegExp(`^${texts.join('[^]*')}$`);
}

function timeless(text: string): string {
  return text.replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/g, 'TIME');
}
