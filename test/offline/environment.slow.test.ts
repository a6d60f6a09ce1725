import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { actorId, FlotillaError } from '../../src/base/index.ts';
import {
  dumpNode,
  inspectNode,
  inspectSurvivor,
  repairNode,
  salvageStream,
  verifyNode,
} from '../../src/offline/index.ts';
import { migrateDirectory } from '../../src/upgrade/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { Unpacked } from '../upgrade/fixtures.ts';
import { filesIn, runNode } from './rescue-fixture.ts';

type Call = 'copyFile' | 'mkdir' | 'readdir' | 'readFile' | 'open';

const systemError = (code: string, path: unknown): Error => Object.assign(new Error(`${code}: '${path}'`), { code });

/** Makes a function of `node:fs/promises` fail if one of its arguments matches. */
function failing(context: TestContext, call: Call, pattern: RegExp, code: string): void {
  const original = fs.promises[call] as (...values: unknown[]) => Promise<unknown>;
  context.mock.method(fs.promises, call, (...values: unknown[]) => {
    const path = values.find((value) => typeof value === 'string' && pattern.test(value));
    return path === undefined ? original(...values) : Promise.reject(systemError(code, path));
  });
  syncBuiltinESMExports();
}

/** Makes LevelDB fail to open the scratch copy of a segment. */
function failingLevel(context: TestContext, error: Error): void {
  const { open } = ClassicLevel.prototype;
  context.mock.method(ClassicLevel.prototype, 'open', function (this: ClassicLevel) {
    return this.location.endsWith('db') ? Promise.reject(error) : open.call(this, {});
  });
}

const SCRATCH = /scratch.flotilla-.*db/;
const FAULTS: Record<string, (context: TestContext) => void> = {
  'the temporary directory is full': (context) => failing(context, 'copyFile', SCRATCH, 'ENOSPC'),
  'the temporary directory is read-only': (context) => failing(context, 'mkdir', SCRATCH, 'EROFS'),
  'the temporary directory has an I/O error': (context) => failing(context, 'copyFile', SCRATCH, 'EIO'),
  'the temporary directory is missing': () => {
    process.env['TMPDIR'] = join(process.env['TMPDIR'] ?? '', 'missing');
  },
  'LevelDB finds no space': (context) =>
    failingLevel(context, Object.assign(new Error('IO error: No space left on device'), { code: 'LEVEL_IO_ERROR' })),
  'memory runs out': (context) => failingLevel(context, new RangeError('Array buffer allocation failed')),
  'descriptors run out': (context) => failing(context, 'open', /db.\d+\.log$/, 'EMFILE'),
  'a header may not be read': (context) => failing(context, 'readFile', /header$/, 'EACCES'),
  'the segments may not be listed': (context) => failing(context, 'readdir', /segments$/, 'EACCES'),
  'the identity may not be read': (context) => failing(context, 'readFile', /identity$/, 'EACCES'),
};

test('offline tools report no corruption and change nothing if the environment fails', async (context) => {
  const root = await scratchDirectory(context);
  const node = { dataDir: join(root, 'data'), actor: 1 };
  const running = await runNode(context, node.dataDir);
  await running.client().produce({ namespace: '/a', data: 'one' });
  await running.stop();
  const groups = join(node.dataDir, 'node-1', 'groups');
  const before = filesIn(groups);
  const sink = { begin: async () => undefined, events: async () => true };
  const tools = {
    verify: () => verifyNode(node),
    inspect: () => inspectNode(node),
    dump: () => dumpNode({ ...node, stream: 'default', through: undefined }, sink),
    'repair --dry-run': () => repairNode({ ...node, dryRun: true }),
    repair: () => repairNode(node),
    'the recovery preview': () => inspectSurvivor(node),
  };
  const { TMPDIR } = process.env;
  fs.mkdirSync(join(root, 'scratch'));
  for (const [fault, inject] of Object.entries(FAULTS)) {
    await context.test(fault, async (inner) => {
      process.env['TMPDIR'] = join(root, 'scratch');
      inject(inner);
      try {
        for (const [name, tool] of Object.entries(tools)) {
          await assert.rejects(
            tool,
            (error: Error) => {
              assert.ok(!(error instanceof FlotillaError && error.code === 'DATA_LOSS'), `${name}: ${error.message}`);
              assert.ok(error.message.includes(root), `${name} names no directory: ${error.message}`);
              return true;
            },
            name,
          );
        }
      } finally {
        inner.mock.restoreAll();
        syncBuiltinESMExports();
        if (TMPDIR === undefined) delete process.env['TMPDIR'];
        else process.env['TMPDIR'] = TMPDIR;
      }
      assert.deepEqual(filesIn(groups), before);
    });
  }
  assert.deepEqual((await verifyNode(node)).damages, []);
});

test('salvage fails instead of reporting data loss if it lacks permission to read a file', async (context) => {
  const dataDir = await scratchDirectory(context);
  const running = await runNode(context, dataDir);
  await running.client().produce({ namespace: '/a', data: 'one' });
  await running.stop();
  failing(context, 'readFile', /header$/, 'EACCES');
  try {
    await assert.rejects(salvageStream({ dataDir, actor: 1, stream: 'default' }), /EACCES.*header/);
  } finally {
    context.mock.restoreAll();
    syncBuiltinESMExports();
  }
});

test('a migration whose dry run hits a full disk reports that and can be retried', async (context) => {
  const path = join(new Unpacked(context, 'a8c31cb/standalone').dataDir, 'node-1');
  failing(context, 'copyFile', /migration\.tmp/, 'ENOSPC');
  try {
    const failure = { code: 'DISK_NEARLY_FULL', message: /migration\.tmp/ };
    await assert.rejects(migrateDirectory({ path, actor: actorId(1) }), failure);
  } finally {
    context.mock.restoreAll();
    syncBuiltinESMExports();
  }
  await migrateDirectory({ path, actor: actorId(1) });
});
