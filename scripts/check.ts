/**
 * `npm run check` runs all static checks without modifying the checkout. A failed check does not stop the others. `npm
 * run fix` applies the automatic fixes.
 */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

interface Check {
  readonly name: string;
  readonly command: [string, ...string[]];
  readonly remedy?: string;
}

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const tool = (name: string) => join(ROOT, 'node_modules', '.bin', name);
/** Both installed versions of TypeScript have a command named tsc. */
const TSC = 'node_modules/typescript-native/bin/tsc';

const CHECKS: Check[] = [
  { name: 'types', command: [process.execPath, 'scripts/check-types.ts'] },
  { name: 'console types', command: [process.execPath, TSC, '-p', 'web'] },
  { name: 'format and lint', command: [tool('biome'), 'check', '--error-on-warnings'], remedy: 'npm run fix' },
  {
    name: 'pure modules compile without Node.js types',
    command: [process.execPath, TSC, '-p', 'tsconfig.pure.json', '--noEmit'],
  },
  {
    name: 'imports follow the layer rules',
    command: [tool('depcruise'), '--config', '.dependency-cruiser.cjs', 'src', 'cli', 'test', 'bench', 'scripts'],
  },
  { name: 'protocol lint', command: [tool('buf'), 'lint'] },
  {
    name: 'protocol is compatible with each release',
    command: [process.execPath, 'scripts/compat/check-protocol.ts'],
    remedy: 'see docs/internals/compatibility-checks.md',
  },
  {
    name: 'generated code is up to date',
    command: [process.execPath, 'scripts/check-generated.ts'],
    remedy: 'npm run generate',
  },
  {
    name: 'generated references are up to date',
    command: [process.execPath, 'scripts/generate/main.ts', '--check'],
    remedy: 'npm run generate',
  },
  { name: 'documentation links', command: [process.execPath, 'scripts/check-links.ts'] },
  {
    name: 'code conventions',
    command: [
      process.execPath,
      'test/run.ts',
      'test/house/tidy.test.ts',
      'test/house/errors.test.ts',
      'test/house/protocol-docs.test.ts',
      'test/house/deployment.test.ts',
    ],
  },
];

const waiting = [...CHECKS];
const failed: string[] = [];
const worker = async () => {
  for (let check = waiting.shift(); check !== undefined; check = waiting.shift()) {
    if (!(await passes(check))) failed.push(check.name);
  }
};
await Promise.all(Array.from({ length: Math.min(2, availableParallelism()) }, worker));
if (failed.length > 0) {
  console.log(`\ncheck failed: ${failed.join(', ')}`);
  process.exitCode = 1;
}

async function passes({ name, command, remedy }: Check): Promise<boolean> {
  const started = Date.now();
  const { code, output } = await run(command);
  const seconds = ((Date.now() - started) / 1000).toFixed(1);
  console.log(`${code === 0 ? '✔' : '✖'} ${name} (${seconds} s)`);
  if (code !== 0) console.log(`${output.trimEnd()}${remedy === undefined ? '' : `\n  → ${remedy}`}`);
  return code === 0;
}

function run([program, ...args]: Check['command']): Promise<{ code: number | null; output: string }> {
  return new Promise((resolve) => {
    const child = spawn(program, args, { cwd: ROOT, stdio: ['ignore', 'pipe', 'pipe'] });
    const chunks: Buffer[] = [];
    child.stdout.on('data', (chunk) => chunks.push(chunk));
    child.stderr.on('data', (chunk) => chunks.push(chunk));
    child.once('error', (error) =>
      resolve({ code: 1, output: `${error.message}; run "npm run setup" to install dependencies` }),
    );
    child.once('close', (code) => resolve({ code, output: Buffer.concat(chunks).toString('utf8') }));
  });
}
