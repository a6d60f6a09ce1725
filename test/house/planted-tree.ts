import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { after, before } from 'node:test';
import { fileURLToPath } from 'node:url';

const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
const SETTINGS = ['package.json', 'tsconfig.json', 'tsconfig.pure.json', 'biome.json', '.dependency-cruiser.cjs'];

/** A minimal source tree that passes all checks. */
const CLEAN: Readonly<Record<string, string>> = {
  'src/base/index.ts': "export * from './limits.ts';\n",
  'src/base/limits.ts': 'export const LIMITS = { queueLength: 10 };\n',
  'src/event/index.ts': "import { LIMITS } from '../base/index.ts';\n\nexport const capacity = LIMITS.queueLength;\n",
  'src/raft/index.ts':
    "export { capacity } from '../event/index.ts';\nexport const birth = (timestampMs: number): Date => new " +
    'Date(timestampMs);\n',
  'src/state-machines/index.ts': 'export const applied = 0;\n',
  'src/codecs/index.ts': "import { Packr } from 'msgpackr';\n\nexport const packr = new Packr();\n",
  'src/grpc-transport/index.ts': "export { Server } from '@grpc/grpc-js';\n",
  'src/raft-group/index.ts': "export { capacity } from '../raft/index.ts';\n",
  'src/storage/index.ts':
    "import { readFile } from 'node:fs/promises';\nimport { capacity } from '../raft-group/index.ts';\n\n" +
    'export async function load(path: string): Promise<number> {\n  return (await readFile(path)).byteLength ' +
    '+ capacity;\n}\n',
  'src/client/index.ts': "export { packr } from '../codecs/index.ts';\n",
  'src/offline/index.ts': "export { load as inspect } from '../storage/index.ts';\n",
  'src/node/index.ts': "export { load } from '../storage/index.ts';\n",
  'cli/main.ts': "import { load } from '../src/node/index.ts';\n\nexport const bytes = await load('/dev/null');\n",
};

export interface PlantedTree {
  /** The repository root. */
  readonly root: string;
  readonly tree: string;
  readonly plant: (path: string, content: string) => void;
  readonly remove: (path: string) => void;
}

/** Creates a small source tree with the repository's configuration, in which a test file can plant violations. */
export function plantedTree(): PlantedTree {
  const tree = mkdtempSync(join(tmpdir(), 'flotilla-violations-'));
  const plant = (path: string, content: string): void => {
    mkdirSync(join(tree, dirname(path)), { recursive: true });
    writeFileSync(join(tree, path), content);
  };
  before(() => {
    for (const file of SETTINGS) copyFileSync(join(ROOT, file), join(tree, file));
    symlinkSync(join(ROOT, 'node_modules'), join(tree, 'node_modules'));
    for (const [path, content] of Object.entries(CLEAN)) plant(path, content);
  });
  after(() => rmSync(tree, { recursive: true, force: true }));
  return { root: ROOT, tree, plant, remove: (path) => rmSync(join(tree, path)) };
}
