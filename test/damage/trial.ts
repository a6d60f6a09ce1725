import assert from 'node:assert/strict';
import { cpSync, mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FlotillaError } from '../../src/base/index.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { resolveConfig } from '../../src/node/config/index.ts';
import { type RunningNode, startNode } from '../../src/node/node-supervisor.ts';
import { dumpNode, inspectNode, type Verification, verifyNode } from '../../src/offline/index.ts';
import { createLogging, createMetrics } from '../../src/telemetry/index.ts';
import { until } from '../support/until.ts';
import type { DamageCase } from './cases.ts';
import { type KnownEvent, ReadChecker, WrongResultError } from './read-checker.ts';
import { checkpointIsScrubbed } from './scrubbed-checkpoint.ts';
import type { Outcome } from './table.ts';

/** A copy of a stopped node's directory, with the events acknowledged up to that point. */
export interface Saved {
  readonly path: string;
  readonly known: readonly KnownEvent[];
}

export interface TrialOptions {
  readonly one: DamageCase;
  readonly saved: Saved;
  readonly older: Saved;
  /** The data directory for the copy to corrupt. */
  readonly dataDir: string;
  readonly port: number;
}

interface Result {
  readonly outcome: Outcome;
  readonly note: string;
}

const SETTINGS = {
  'election-timeout': '50ms',
  'heartbeat-interval': '10ms',
  'segment-bytes': '1MiB',
  'max-cache-memory': '1MiB',
};

/**
 * Applies one case to a copy of a single node's directory, runs the offline tools on it, and then starts the node. The
 * node runs in this process, which is faster.
 */
export class Trial {
  private readonly options: TrialOptions;
  private readonly folder: string;
  private readonly known: readonly KnownEvent[];

  constructor(options: TrialOptions) {
    const { one, saved, older, dataDir } = options;
    this.options = options;
    this.folder = join(dataDir, 'node-1');
    // A single node cannot detect a rollback of its whole directory.
    this.known = one.isWholeFolder ? older.known : saved.known;
  }

  async run(): Promise<Result> {
    const { one, saved, older } = this.options;
    cpSync(saved.path, this.folder, { recursive: true });
    try {
      const applied = one.apply(this.folder, older.path);
      if (applied !== 'damaged') return { outcome: 'skipped', note: applied };
      const damages = await this.verified();
      const dump = await this.requireRightDump();
      await inspectNode(this.address);
      const result = await this.started();
      if (result.outcome !== 'served correct data' && damages.length === 0)
        throw new WrongResultError(
          `the node ${result.outcome}, but flotilla verify found no corruption: ${result.note}`,
        );
      const remedies = [...new Set(damages.map(({ remedy }) => remedy))].join(', ') || 'ok';
      return { outcome: result.outcome, note: `verify: ${remedies}; dump: ${dump}${result.note}` };
    } catch (error) {
      const kept = join(tmpdir(), `flotilla-damaged-${process.pid}`, one.name.replaceAll(/\W+/g, '-'));
      mkdirSync(kept, { recursive: true });
      cpSync(saved.path, join(kept, 'node-1'), { recursive: true });
      one.apply(join(kept, 'node-1'), older.path);
      return { outcome: 'FAILED', note: `${error instanceof Error ? error.message : String(error)}\nsee ${kept}` };
    } finally {
      rmSync(this.options.dataDir, { recursive: true, force: true });
    }
  }

  private get host(): string {
    return `127.0.0.1:${this.options.port}`;
  }

  private get address(): { dataDir: string; actor: number } {
    return { dataDir: this.options.dataDir, actor: 1 };
  }

  private async verified(): Promise<Verification['damages']> {
    return (await verifyNode(this.address, () => undefined)).damages;
  }

  /** Checks that the dumped events are correct, and that the dump is complete if it reports success. */
  private async requireRightDump(): Promise<string> {
    let next = 0;
    const take = ({ id, namespace, data }: Partial<KnownEvent>): void => {
      const expected = this.known[next++];
      if (id !== expected?.id || namespace !== expected?.namespace || data !== expected?.data)
        throw new WrongResultError(
          `dump: wrong id or content: got ${id}, expected ${expected?.id ?? 'no more events'}`,
        );
    };
    try {
      await dumpNode(
        { ...this.address, stream: 'default', through: undefined },
        {
          begin: async () => undefined,
          events: async (events) => {
            events.forEach(take);
            return true;
          },
        },
      );
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      return `${error.code} after ${next} events`;
    }
    if (next !== this.known.length)
      throw new WrongResultError(`dump: reported success after only ${next} of ${this.known.length} events`);
    return 'complete';
  }

  private async started(): Promise<Result> {
    let node: RunningNode;
    try {
      node = await this.start();
    } catch (error) {
      return { outcome: 'refused to start', note: `\n    ${this.checkStartupError(error)}` };
    }
    let ended: unknown;
    void node.stopped.then(({ error }) => {
      ended = error;
    });
    await until('the node is ready', async () => {
      if (ended !== undefined) throw ended;
      return (await fetch(`http://127.0.0.1:${node.httpPort}/readyz`)).ok;
    });
    let refusal: string | undefined;
    try {
      refusal = await this.checkReads();
      await this.requireWritable();
      if (refusal === undefined) await checkpointIsScrubbed(this.folder);
    } finally {
      await node.stop('checks complete');
    }
    const left = await this.verified();
    if (refusal === undefined && left.length > 0)
      throw new WrongResultError(
        `all reads succeeded, but flotilla verify still finds corruption: ${JSON.stringify(left)}`,
      );
    if (refusal !== undefined && left.length === 0)
      throw new WrongResultError(`reads failed with "${refusal}", but flotilla verify finds no corruption`);
    return refusal === undefined
      ? { outcome: 'served correct data', note: '' }
      : { outcome: 'rejected some reads', note: `\n    ${refusal}` };
  }

  private async start(): Promise<RunningNode> {
    const { dataDir, port } = this.options;
    const flags = { 'data-dir': dataDir, port: String(port), log: 'silent', ...SETTINGS };
    const resolution = await resolveConfig({ flags, env: {}, readFile: () => '' });
    assert.ok('config' in resolution, JSON.stringify(resolution));
    const { config } = resolution;
    const logging = createLogging({
      levels: config.logLevels,
      destination: config.logDestination,
      actor: 1,
      onDrop: () => undefined,
    });
    return await startNode(config, logging, createMetrics());
  }

  /** Checks that a startup error names the corrupt path and how to recover, and returns its text. */
  private checkStartupError(error: unknown): string {
    const isSaid = error instanceof FlotillaError && (error.code === 'DATA_LOSS' || error.code === 'FOREIGN_NODE');
    if (
      !isSaid ||
      !error.message.includes(this.folder) ||
      !/flotilla restore|put .*back|restore the folder/.test(error.message)
    )
      throw error;
    return `${error.code}: ${error.message}`;
  }

  /** Runs all read checks. Returns a description of the rejected range, or undefined if all events were served. */
  private async checkReads(): Promise<string | undefined> {
    const { known } = this;
    const questions = new ReadChecker(this.host, proto.Consistency.CONFIRMED);
    const { messages, reached } = await questions.all(known);
    const refused = new Set(await questions.byId(known));
    const [message] = messages;
    const client = new FlotillaClient({ hosts: this.host, timeoutMs: 1000 });
    const read = await readAll(client);
    await client.close();
    const isRight = read.ids.every((id, at) => id === known[at]?.id);
    if (
      !isRight ||
      (read.failure === undefined) !== (message === undefined) ||
      (read.failure === undefined && read.ids.length !== known.length)
    )
      throw new WrongResultError(
        `the client received ${read.ids.length} of ${known.length} events; error: ` +
          `${read.failure?.message ?? 'none'}`,
      );
    if (message === undefined) {
      assert.equal(refused.size, 0);
      return undefined;
    }
    const firstRefused = known.findIndex((event) => refused.has(event));
    if (read.ids.length !== firstRefused)
      throw new WrongResultError(
        `the client received ${read.ids.length} events, but the first get by id to fail is at ` +
          `position ${firstRefused}`,
      );
    const last = known.findLast((event) => refused.has(event));
    assert.ok(last !== undefined);
    assert.deepEqual(
      reached,
      [firstRefused, known.length - 1 - known.indexOf(last)],
      'events before and after the corrupt range must be readable',
    );
    const failure = await questions.rest(known.slice(known.indexOf(last) + 1));
    if (failure !== undefined)
      throw new WrongResultError(`failed to read events after the corrupt range: ${failure.message}`);
    for (const words of [this.folder, 'records', 'events', 'flotilla verify', 'flotilla restore'])
      if (!messages.every((text) => text.includes(words)))
        throw new WrongResultError(`expected "${words}" in every error message: ${messages.join('\n')}`);
    return `${refused.size} of ${known.length} events: ${message}`;
  }

  private async requireWritable(): Promise<void> {
    const client = new FlotillaClient({ hosts: this.host });
    const { firstId } = await client.produce({ namespace: '/after', data: 'the damage' });
    const found = await client.get(firstId);
    assert.equal(found.text(), 'the damage');
    await client.close();
  }
}

async function readAll(client: FlotillaClient): Promise<{ ids: string[]; failure: FlotillaError | undefined }> {
  const ids: string[] = [];
  try {
    for await (const { id } of client.read()) ids.push(String(id));
    return { ids, failure: undefined };
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.code !== 'DATA_LOSS') throw error;
    return { ids, failure: error };
  }
}
