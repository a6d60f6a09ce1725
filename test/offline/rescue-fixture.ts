import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type ClientOptions, FlotillaClient } from '../../src/client/index.ts';
import { resolveConfig } from '../../src/node/config/index.ts';
import { startNode } from '../../src/node/node-supervisor.ts';
import { createLogging, createMetrics } from '../../src/telemetry/index.ts';
import { afterwards } from '../storage/fixture.ts';

/** Starts a single node in this process. */
export async function runNode(t: TestContext, dataDir: string, extra: Record<string, string | string[]> = {}) {
  const flags = { 'data-dir': dataDir, port: '0', 'http-port': '0', 'watchdog-timeout': '0', log: 'silent', ...extra };
  const resolved = await resolveConfig({ flags, env: {}, readFile: (path) => readFileSync(path, 'utf8') });
  assert.ok('config' in resolved, JSON.stringify(resolved));
  const { actor, logLevels: levels, logDestination: destination } = resolved.config;
  const logging = createLogging({ levels, destination, actor, onDrop: () => undefined });
  const node = await startNode(resolved.config, logging, createMetrics());
  const clients: FlotillaClient[] = [];
  const client = (options: ClientOptions = {}): FlotillaClient => {
    const opened = new FlotillaClient({ hosts: node.address, ...options });
    clients.push(opened);
    return opened;
  };
  const stop = async (): Promise<void> => {
    await Promise.all(clients.splice(0).map((each) => each.close()));
    await node.stop('the test is over');
  };
  afterwards(t, stop);
  return { address: node.address, client, stop };
}

/** 200 characters that do not compress, so that a test can find them in a file. */
export function textOf(seed: string | number): string {
  return createHash('shake256', { outputLength: 150 }).update(String(seed)).digest('base64');
}

export function filesIn(path: string): Map<string, Buffer> {
  const entries = readdirSync(path, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return new Map(entries.map(({ parentPath, name }) => [join(parentPath, name), readFileSync(join(parentPath, name))]));
}

/** Inverts one bit at `offset` from the start of `text`, in every matching file that contains it. */
export function flipNear(path: string, text: string | Uint8Array, offset = 10, files = /(\.log|\.ldb|journal)$/): void {
  const found = [...filesIn(path)].filter(([file, bytes]) => files.test(file) && bytes.indexOf(text) !== -1);
  assert.ok(found.length > 0, `no file in ${path} contains the text`);
  for (const [file, bytes] of found) {
    const at = bytes.indexOf(text) + offset;
    bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    writeFileSync(file, bytes);
  }
}

export async function linesOf(client: FlotillaClient, glob?: string): Promise<string[]> {
  const lines: string[] = [];
  for await (const event of client.read(glob === undefined ? {} : { glob })) lines.push(`${event.id} ${event.text()}`);
  return lines;
}
