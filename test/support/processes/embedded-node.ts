import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { inspect, parseArgs } from 'node:util';
import { type Flags, OPTION_NAMES, optionOf, resolveConfig } from '../../../src/node/config/index.ts';
import { ClusterNode } from './cluster-node.ts';
import type { Exit } from './command-process.ts';

/** Imported lazily, because the tests that start processes do not need the server's code. */
export async function loadServer() {
  await import('../varied-ids.ts');
  const { startNode } = await import('../../../src/node/node-supervisor.ts');
  const { createLogging, createMetrics } = await import('../../../src/telemetry/index.ts');
  return { startNode, createLogging, createMetrics };
}

/**
 * A node with real ports and files that runs in the test's own process. It can be stopped and restarted, but it cannot
 * crash or be paused.
 */
export class EmbeddedNode extends ClusterNode {
  private requestStop: () => void = () => undefined;
  private stopped: Promise<Exit> = Promise.resolve({ code: null, signal: null });

  override start(): void {
    assert.ok(!this.running, `node ${this.actor} is already running`);
    this.exit = undefined;
    appendFileSync(this.logPath, '');
    const stopRequest = new Promise<void>((resolve) => {
      this.requestStop = resolve;
    });
    const exitWith = (code: number): Exit => {
      this.exit = { code, signal: null };
      return this.exit;
    };
    this.stopped = this.serve(stopRequest).then(
      () => exitWith(0),
      (error: unknown) => {
        appendFileSync(this.logPath, `${inspect(error)}\n`);
        return exitWith(1);
      },
    );
  }

  override pause(): void {
    assert.fail('an embedded node cannot be paused; move the test to test/cluster');
  }

  override async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<Exit> {
    assert.equal(signal, 'SIGTERM', 'an embedded node can only shut down cleanly; move the test to test/cluster');
    this.requestStop();
    return await this.stopped;
  }

  override async close(): Promise<void> {
    await this.kill('SIGTERM');
  }

  override async end(): Promise<Exit> {
    return await this.stopped;
  }

  override residentBytes(): number {
    return assert.fail('an embedded node has no memory of its own; move the test to test/cluster');
  }

  private async serve(stopRequest: Promise<void>): Promise<void> {
    const { createLogging, createMetrics, startNode } = await loadServer();
    // The watchdog would kill the test process.
    const flags = { ...flagsOf(this.args), 'watchdog-timeout': '0' };
    const resolved = await resolveConfig({ flags, env: {}, readFile: (path) => readFileSync(path, 'utf8') });
    assert.ok('config' in resolved, JSON.stringify(resolved));
    const { config } = resolved;
    const destination = { kind: 'file', path: this.logPath } as const;
    const logging = createLogging({ levels: config.logLevels, destination, actor: this.actor });
    const metrics = createMetrics();
    try {
      const node = await startNode(config, logging, metrics);
      await Promise.race([stopRequest.then(() => node.stop('the test stopped the node')), node.stopped]);
      assert.ifError((await node.stopped).error);
    } finally {
      metrics.close();
      await logging.flush();
      logging.close();
    }
  }
}

function flagsOf(args: string[]): Flags {
  const options = OPTION_NAMES.map((name) => {
    const { short, argument, repeatable = false } = optionOf(name);
    const type = argument === undefined ? 'boolean' : 'string';
    return [name, { type, multiple: repeatable, ...(short === undefined ? {} : { short }) }];
  });
  return parseArgs({ args, options: Object.fromEntries(options) }).values as Flags;
}
