import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type ClientOptions, FlotillaClient } from '../../src/client/index.ts';
import { ClusterNode } from '../support/processes/cluster-node.ts';
import { ROOT } from '../support/processes/command-process.ts';
import { isEphemeral, isFree } from '../support/processes/free-ports.ts';
import { scratchRoot } from '../support/scratch-root.ts';
import { DEADLINE_MS, until } from '../support/until.ts';

export const FIXTURES = join(ROOT, 'test', 'fixtures');

/** How long Linux keeps the port of a closed connection. */
const TIME_WAIT_MS = 60_000;

/** The names of the archives, such as `a8c31cb/killed`. */
export const ARCHIVES = fixturesEndingIn('.tar.gz');

/** Returns the paths of the files with this suffix, without it. */
export function fixturesEndingIn(suffix: string): string[] {
  return readdirSync(FIXTURES, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(suffix))
    .map((file) => file.slice(0, -suffix.length))
    .sort();
}

/** `name` is a release and an archive, such as `a8c31cb/killed`. */
export function unpack(name: string, folder: string): void {
  execFileSync('tar', ['-xzf', join(FIXTURES, `${name}.tar.gz`), '--no-same-owner', '-C', folder]);
}

/** The credentials that were generated for a fixture. */
interface Secrets {
  readonly keys: Readonly<Record<'admin' | 'shop' | 'revoked' | 'worker', string> & Record<string, string>>;
  readonly login: Login;
  readonly logins?: Readonly<Record<string, Login>>;
  readonly webhook: string;
}

interface Login {
  readonly user: string;
  readonly password: string;
}

/** A temporary directory with an unpacked fixture, and the nodes and clients that use it. */
export class Unpacked {
  readonly folder = mkdtempSync(join(scratchRoot(), 'flotilla-fixture-'));
  readonly dataDir = join(this.folder, 'data');
  readonly bucketUrl = pathToFileURL(join(this.folder, 'bucket')).href;
  readonly nodes: ClusterNode[] = [];
  private readonly clients: FlotillaClient[] = [];

  constructor(context: TestContext, name: string) {
    unpack(name, this.folder);
    context.after(async () => {
      await this.stop();
      rmSync(this.folder, { recursive: true, force: true });
    });
  }

  /** Adds a node without starting it. */
  addNode(
    port: number,
    further: readonly string[] = [],
    Node = ClusterNode,
    actor = this.nodes.length + 1,
  ): ClusterNode {
    const logPath = join(this.folder, `node-${actor}.log`);
    // The default HTTP ports of the fixtures lie in the range that other tests use.
    const args = ['--http-port', '0', ...further];
    const node = new Node({ actor, port, dataDir: this.dataDir, peers: [], args, logPath });
    this.nodes.push(node);
    return node;
  }

  async start(): Promise<void> {
    await this.untilPortsAreFree();
    const starts = this.nodes.map(async (node) => {
      rmSync(node.logPath, { force: true });
      node.start();
      const isReady = (): boolean => {
        assert.ok(node.running, node.lastLogLines());
        return readFileSync(node.logPath, 'utf8').includes('"ready"');
      };
      await until(`node ${node.actor} is ready`, isReady, { state: () => node.lastLogLines() });
    });
    await Promise.all(starts);
  }

  /** The members of a cluster need their recorded ports, which outgoing connections may have if they are ephemeral. */
  async untilPortsAreFree(): Promise<void> {
    const ports = this.nodes.map(({ port }) => port).filter(isEphemeral);
    const areFree = async (): Promise<boolean> => (await Promise.all(ports.map(isFree))).every(Boolean);
    await until(`the ports ${ports} are free`, areFree, { timeoutMs: DEADLINE_MS + TIME_WAIT_MS });
  }

  async stop(): Promise<void> {
    await Promise.all(this.clients.splice(0).map((client) => client.close()));
    await Promise.all(this.nodes.map((node) => node.close()));
  }

  client(options: ClientOptions = {}): FlotillaClient {
    const client = new FlotillaClient({ hosts: this.nodes.map(({ address }) => address), ...options });
    this.clients.push(client);
    return client;
  }

  secrets(): Secrets {
    return JSON.parse(readFileSync(join(this.folder, 'test-secrets.json'), 'utf8')) as Secrets;
  }

  /** Returns the client options of a secured fixture's administrator. */
  admin(): { readonly ca: string; readonly apiKey: string } {
    return { ca: readFileSync(join(this.folder, 'ca.pem'), 'utf8'), apiKey: this.secrets().keys.admin };
  }
}

/** Returns the SHA-256 of every file in a directory, except the lock files, which change when the lock is acquired. */
export function filesIn(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  const files = names.filter((name) => !/(^|\/)lock\//.test(name) && statSync(join(folder, name)).isFile());
  const digest = (name: string): string =>
    createHash('sha256')
      .update(readFileSync(join(folder, name)))
      .digest('hex');
  return Object.fromEntries(files.map((name) => [name, digest(name)]));
}
