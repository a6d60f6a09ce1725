import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../until.ts';

export interface Postgres extends AsyncDisposable {
  /** The variables that clients need to connect. */
  readonly env: Readonly<Record<string, string>>;
  /** Returns one line per row, with `|` between the columns. */
  query(sql: string): string[];
}

const VERSIONS = '/usr/lib/postgresql';

export function programFolder(): string {
  const folders = existsSync(VERSIONS) ? readdirSync(VERSIONS).map((version) => join(VERSIONS, version, 'bin')) : [];
  const folder = process.env['POSTGRES_BIN'] ?? folders.findLast((each) => existsSync(join(each, 'initdb')));
  assert.ok(folder !== undefined, "install Debian's postgresql package, or set POSTGRES_BIN");
  return folder;
}

/** Starts a private server that listens only on a Unix socket. */
export async function startPostgres(): Promise<Postgres> {
  const bin = programFolder();
  // PostgreSQL refuses to run as root. Its user may not be able to reach TMPDIR, and socket paths must be short.
  const folder = mkdtempSync('/tmp/flotilla-postgres-');
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'nobody']));
  const owner = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : undefined;
  if (owner !== undefined) chownSync(folder, owner.uid, owner.gid);
  const env = { PGHOST: folder, PGPORT: '5432', PGUSER: 'postgres', PGDATABASE: 'postgres' };
  const options = { cwd: folder, env, ...owner };
  execFileSync(join(bin, 'initdb'), ['-D', 'data', '-A', 'trust', '-U', 'postgres', '--locale=C', '-N'], options);
  const server = spawn(join(bin, 'postgres'), ['-D', 'data', '-k', folder, '-h', '', '-F'], options);
  const exited = once(server, 'exit');
  const quit = (): boolean => server.kill('SIGQUIT');
  process.once('exit', quit);
  let log = '';
  server.stderr.on('data', (chunk: Buffer) => {
    log += chunk;
  });
  await until('PostgreSQL is ready', () => log.includes('ready to accept connections'), { state: () => log });
  return {
    env,
    query: (sql) =>
      String(execFileSync(join(bin, 'psql'), ['-XAtc', sql], options))
        .split('\n')
        .slice(0, -1),
    async [Symbol.asyncDispose]() {
      process.off('exit', quit);
      quit();
      await exited;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
