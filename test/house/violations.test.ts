/**
 * Plants violations in a small source tree with the repository's configuration, and verifies that the checks detect
 * them.
 */
import assert from 'node:assert/strict';
import { type ExecFileException, execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { test } from 'node:test';
import * as v from 'valibot';
import { plantedTree } from './planted-tree.ts';
import { callbacksIntoDecisions, impurities } from './pure-rules.ts';
import * as rules from './tidy-rules.ts';

const { root: ROOT, tree, plant, remove } = plantedTree();

test('the clean tree passes every check', async () => {
  plant('test/fixture.ts', 'export const fixture = 1;\n');
  assert.equal(await pureCompiler(), '');
  assert.match(await imports(), /no dependency violations found/);
  assert.match(await lint(), /No fixes applied/);
  remove('test/fixture.ts');
  for (const rule of [impurities, callbacksIntoDecisions, rules.wideLines, rules.vagueNames, rules.foldersWithoutEntry])
    assert.deepEqual(rule(tree), []);
  assert.deepEqual([...rules.unrunTests(tree), ...rules.postponedWork(tree), ...rules.tracesOfWorkplace(tree)], []);
});

const COMPILER: Readonly<Record<string, string>> = {
  'a node: module': "import { readFileSync } from 'node:fs';\nexport const read = readFileSync;\n",
  'the process': 'export const pid = process.pid;\n',
  'a timer': 'export const timer = setTimeout(() => undefined, 1);\n',
  'a Buffer': 'export const none = Buffer.alloc(0);\n',
};
test('the compiler rejects Node.js APIs in pure folders', async () => {
  for (const [name, content] of Object.entries(COMPILER)) plant(`src/raft/${name.replaceAll(/\W+/g, '-')}.ts`, content);
  const output = await pureCompiler();
  for (const name of Object.keys(COMPILER)) {
    const path = `src/raft/${name.replaceAll(/\W+/g, '-')}.ts`;
    assert.ok(output.includes(`${path}(`), `${name} was not detected:\n${output}`);
    remove(path);
  }
});

/** Maps each planted file to its content and the rule that must report it. */
const IMPORTS: Readonly<Record<string, readonly [content: string, rule: string]>> = {
  'src/event/reads-disk.ts': [
    "import { readFileSync } from 'node:fs';\nexport const read = readFileSync;\n",
    'pure-imports-pure',
  ],
  'src/event/looks-up.ts': ["export { birth } from '../raft/index.ts';\n", 'no-upward-import-from-src-event'],
  'src/raft-group/knows-storage.ts': [
    "export { load } from '../storage/index.ts';\n",
    'no-upward-import-from-src-raft-group',
  ],
  'src/storage/knows-node.ts': [
    "import type { load } from '../node/index.ts';\nexport type Load = typeof load;\n",
    'no-upward-import-from-src-storage',
  ],
  'src/storage/dials.ts': [
    "export { Server } from '@grpc/grpc-js';\n",
    'only-src-grpc-transport-imports--grpc-grpc-js',
  ],
  'src/storage/log/by-the-side-door.ts': [
    "export { sealed } from '../segment/sealed.ts';\n",
    'enter-storage-folders-through-index',
  ],
  'src/storage/knows-machine.ts': [
    "export { applied } from '../state-machines/index.ts';\n",
    'storage-knows-no-machine',
  ],
  'src/node/loads-tools.ts': ["export { inspect } from '../offline/index.ts';\n", 'only-tools-load-offline'],
  'cli/server/serve-with-tools.ts': ["export { inspect } from '../inspect.ts';\n", 'only-tools-load-offline'],
  'src/grpc-transport/packs.ts': ["export { pack } from 'msgpackr';\n", 'only-src-codecs-imports-msgpackr'],
  'src/node/tests-itself.ts': ["export { check } from 'fast-check';\n", 'no-development-dependency-in-production'],
  'src/grpc-transport/by-luck.ts': ["export { Root } from 'protobufjs';\n", 'no-undeclared-package'],
  'src/node/through-the-window.ts': ["export { LIMITS } from '../base/limits.ts';\n", 'enter-through-index'],
  'cli/through-the-window.ts': ["export { LIMITS } from '../src/base/limits.ts';\n", 'enter-through-index'],
  'src/service/knows-grpc.ts': ["export { Server } from '../grpc-transport/index.ts';\n", 'service-without-transport'],
  'src/service/knows-http.ts': ["export { createServer } from 'node:http';\n", 'service-without-transport'],
  'src/client/knows-raft.ts': ["export { birth } from '../raft/index.ts';\n", 'client-imports'],
  'src/client/serves.ts': ["export { serve } from '../grpc-transport/server.ts';\n", 'client-loads-no-server'],
  'src/node/uses-test-code.ts': ["export { fixture } from '../../test/fixture.ts';\n", 'no-test-code-in-production'],
  'src/codecs/egg.ts': [
    "import { hen } from './hen.ts';\nexport const egg = (): unknown => hen;\n",
    'no-circular-import',
  ],
  'src/codecs/tail.ts': [
    "import type { Head } from './head.ts';\nexport interface Tail {\n  readonly head: Head | undefined;\n}\n",
    'no-circular-import',
  ],
  'src/raft-group/lagging.ts': ["export { lag } from './storage.ts';\n", 'group-stands-alone'],
  'test/raft-group/lag.test.ts': ["export { lag } from '../../src/raft-group/lagging.ts';\n", 'group-stands-alone'],
  'src/stream/reads-tree.ts': [
    "export { parts } from './event-index/tree/index-tree.ts';\n",
    'index-tree-stays-inside',
  ],
  'src/client/read/looks-up.ts': [
    "export { typed } from '../typed/typed.ts';\n",
    'no-upward-import-in-src-client-from-read',
  ],
  'src/stream/base/knows-stream.ts': [
    "import type { lag } from '../index.ts';\nexport type Lag = typeof lag;\n",
    'no-upward-import-in-src-stream-from-base',
  ],
  'src/client/uses-new-folder.ts': ["export { extra } from './extras/extra.ts';\n", 'known-layers-in-src-client'],
  'src/codecs/asks-nobody.ts': ["export { nothing } from './nowhere.ts';\n", 'no-unresolvable-import'],
};
test('the import rules detect each deliberately added violation', async () => {
  const companions = {
    'src/stream/event-index/tree/index-tree.ts': 'export const parts = [];\n',
    'src/client/typed/typed.ts': 'export const typed = true;\n',
    'src/client/extras/extra.ts': 'export const extra = true;\n',
    'src/codecs/hen.ts': "export { egg as hen } from './egg.ts';\n",
    'src/storage/segment/sealed.ts': 'export const sealed = true;\n',
    'cli/inspect.ts': "export { inspect } from '../src/offline/index.ts';\n",
    'src/codecs/head.ts':
      "import type { Tail } from './tail.ts';\nexport interface Head {\n  readonly tail: Tail;\n}\n",
    'src/raft-group/storage.ts': "export { lag } from '../storage/lag.ts';\n",
    'src/storage/lag.ts': "export { lag } from '../stream/index.ts';\n",
    'src/stream/index.ts': 'export const lag = 1;\n',
    'src/grpc-transport/server.ts': 'export const serve = 1;\n',
    'test/fixture.ts': 'export const fixture = 1;\n',
  };
  for (const [path, content] of Object.entries(companions)) plant(path, content);
  for (const [path, [content]] of Object.entries(IMPORTS)) plant(path, content);
  const output = await imports();
  for (const [path, [, rule]] of Object.entries(IMPORTS)) {
    const isSeen = output.split('\n').some((line) => line.includes(`${rule}: ${path}`));
    // A cycle is reported only once, for whichever of its modules comes first.
    assert.ok(isSeen || rule === 'no-circular-import', `${rule} missed ${path}:\n${output}`);
    remove(path);
  }
  assert.match(output, /no-circular-import: src\/codecs\/(egg|hen)\.ts/);
  assert.match(output, /no-circular-import: src\/codecs\/(head|tail)\.ts/);
  for (const path of Object.keys(companions)) remove(path);
});

/** The generated dependency-cruiser rules, reduced to the fields that are needed to plant imports. */
const RULES = v.parse(
  v.object({
    forbidden: v.array(
      v.object({
        name: v.string(),
        from: v.object({ path: v.optional(v.union([v.string(), v.array(v.string())])) }),
        to: v.object({ path: v.optional(v.union([v.string(), v.array(v.string())])) }),
      }),
    ),
  }),
  createRequire(import.meta.url)('../../.dependency-cruiser.cjs'),
).forbidden;

test('every upward or sideways import between layers is detected', async () => {
  const layers = RULES.filter(({ name }) => /^no-(upward|sideways)-import-from-/.test(name)).map(
    ({ name, from, to }) => {
      const [floor = ''] = foldersOf(from.path);
      return { name, floor, others: foldersOf(to.path) };
    },
  );
  assert.ok(layers.length > 20, 'the rules are found by their names');
  const entries = [...new Set(layers.flatMap(({ others }) => others))].map((folder) => `${folder}/index.ts`);
  const missing = entries.filter((path) => !existsSync(join(tree, path)));
  for (const path of missing) plant(path, 'export const here = 1;\n');
  const planted = layers.flatMap(({ name, floor, others }) =>
    others.map((other, number) => ({ name, path: `${floor}/${name}-${number}.ts`, other })),
  );
  for (const { path, other } of planted)
    plant(path, `import '${relative(dirname(path), `${other}/index.ts`).replace(/^(?=[^.])/, './')}';\n`);
  const output = await imports();
  for (const { name, path, other } of planted) {
    assert.ok(output.includes(`${name}: ${path}`), `${name} missed an import of ${other}:\n${output.slice(0, 2000)}`);
    remove(path);
  }
  for (const path of missing) remove(path);
});

test('importing a package outside the folder that owns it is detected', async () => {
  const owners = RULES.filter(({ name }) => /^only-.*-imports-/.test(name)).map(({ name, to }) => ({
    name,
    path: `src/state-machines/${name}.ts`,
    package: /node_modules\/(.*)\/$/.exec(String(to.path))?.[1] ?? '',
  }));
  assert.ok(owners.length > 10, 'the rules are found by their names');
  plant('src/state-machines/index.ts', '');
  for (const owner of owners) plant(owner.path, `import '${owner.package}';\n`);
  const output = await imports();
  for (const { name, path } of owners) {
    assert.ok(output.includes(`${name}: ${path}`), `${name} missed it:\n${output.slice(0, 2000)}`);
    remove(path);
  }
  remove('src/state-machines/index.ts');
});

/** Extracts the directories from patterns such as `^src/api/` and `^(src/http|src/client)/`. */
function foldersOf(path: string | readonly string[] | undefined): string[] {
  return [path ?? []]
    .flat()
    .flatMap((pattern) => pattern.replaceAll(/[\^()]|\/$/g, '').split('|'))
    .map((each) => each.replace(/\/$/, ''));
}

const LINT: Readonly<Record<string, string>> = {
  noFloatingPromises:
    "import { load } from './index.ts';\n\nexport function forget(): void {\n  load('/dev/null');\n}\n",
  noMisusedPromises: "import { load } from './index.ts';\n\nexport const loaded = load('/dev/null') ? 1 : 2;\n",
  noExplicitAny: 'export const anything: any = 1;\n',
  noNonNullAssertion: 'export const first = (list: string[]): string => list[0]!;\n',
  noConsole: "console.log('here');\n",
  noEnum: 'export enum Colour {\n  Red = 1,\n}\n',
  noEmptyBlockStatements: 'export function swallow(act: () => void): void {\n  try {\n    act();\n  } catch {}\n}\n',
  noDefaultExport: 'export default 1;\n',
  useNamingConvention: 'export function Start_now(): void {\n  return;\n}\n',
};
test('the linter detects each forbidden construct and bad formatting', async () => {
  for (const [rule, content] of Object.entries(LINT)) plant(`src/storage/${rule.toLowerCase()}.ts`, content);
  plant('src/storage/badly-formatted.ts', 'export const   wide = "x"\n');
  const output = await lint();
  for (const rule of Object.keys(LINT)) {
    const path = `src/storage/${rule.toLowerCase()}.ts`;
    assert.ok(new RegExp(`${path}\\S* lint/\\w+/${rule}\\b`).test(output), `${rule} was not detected:\n${output}`);
    remove(path);
  }
  assert.match(output, /badly-formatted\.ts format/);
  remove('src/storage/badly-formatted.ts');
});

test('the tidy rules detect wide lines, vague names, skipped tests, bad titles and local paths', () => {
  const planted: readonly (readonly [path: string, content: string, rule: (root: string) => string[]])[] = [
    ['src/raft/wide.ts', `// ${'x'.repeat(118)}\n`, rules.wideLines],
    ['src/raft/wide-text.ts', `export const text = '${'x'.repeat(100)}';\n`, rules.wideLines],
    ['src/node/string-utils.ts', '', rules.vagueNames],
    ['src/helpers/index.ts', '', rules.vagueNames],
    ['src/service/service.ts', '', rules.foldersWithoutEntry],
    ['test/api/service.test.ts', `test${'.'}skip('later', () => undefined);\n`, rules.unrunTests],
    ['test/api/group.test.ts', `test('later', { ${'todo'}: true }, () => undefined);\n`, rules.unrunTests],
    ['test/api/property.test.ts', `fc${'.'}assert(property);\n`, rules.unawaitedProperties],
    ['src/node/later.ts', `// ${'TO'}DO: soon\n`, rules.postponedWork],
    ['src/node/quiet.ts', 'work().catch(() => undefined);\n', rules.hiddenAssertions],
    ['docs/start.md', `Run ${tree}/start.\n`, rules.tracesOfWorkplace],
  ];
  for (const [path, content, rule] of planted) {
    plant(path, content);
    const findings = rule(tree);
    assert.equal(findings.length, 1, `${path}: ${findings.join('\n')}`);
    remove(path);
  }
  assert.deepEqual(rules.shellSyntax({ fine: 'tsc -p tsconfig.json --noEmit && node test/run.ts' }), []);
  for (const script of ['a; b', 'a | b', 'a > b', 'X=$Y a', 'a & b', 'a || b', "a 'b'", 'rm *']) {
    assert.equal(rules.shellSyntax({ script }).length, 1, script);
  }
});

const pureCompiler = (): Promise<string> =>
  output('../typescript-native/bin/tsc', '-p', 'tsconfig.pure.json', '--noEmit');
const imports = (): Promise<string> => output('depcruise', '--config', '.dependency-cruiser.cjs', 'src', 'cli', 'test');
const lint = (): Promise<string> => output('biome', 'check', '--max-diagnostics=none', '--colors=off', 'src', 'cli');

/** Runs a tool and returns its stdout and stderr. A non-zero exit code is expected and ignored. */
function output(tool: string, ...args: string[]): Promise<string> {
  return new Promise((done, failed) => {
    execFile(
      join(ROOT, 'node_modules/.bin', tool),
      args,
      { cwd: tree },
      (error: ExecFileException | null, stdout, stderr) => {
        if (error !== null && typeof error.code !== 'number') failed(error);
        else done(stdout + stderr);
      },
    );
  });
}
