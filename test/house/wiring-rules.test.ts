/** Plants a violation of each wiring rule and checks that the rule detects it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { plantedTree } from './planted-tree.js';
import { collaborators, lateFields, programOf } from './wiring-rules.js';

const { tree, plant, remove } = plantedTree();

/** A class with nine collaborators: a class, an interface with methods, and seven options. Settings do not count. */
const CROWDED = `class Part {}
interface Clock { nowMs(): number }
interface Settings { readonly timeoutMs: number; readonly names: readonly string[] }
interface Options {
  readonly settings: Settings;
  readonly one: Part; readonly two: Part; readonly three: Part; readonly four: Clock;
  readonly five: () => void; readonly six?: Part; readonly seven: Part | undefined;
}
export class Crowded {
  constructor(readonly options: Options, readonly part: Part, readonly clock: Clock) {}
}
`;
const HASTY = `class Part { constructor(readonly ask: () => unknown) {} }
export class Hasty {
  private readonly first: Part;
  private readonly second: Part;
  private timer: Part | undefined;
  constructor() {
    this.first = new Part(() => this.second);
    this.second = new Part(() => [this.first, this.timer]);
  }
}
`;
test('the wiring rules detect too many collaborators and fields exposed before assignment', () => {
  plant('src/node/crowded.ts', CROWDED);
  plant('src/node/hasty.ts', HASTY);
  const program = programOf(tree);
  assert.match(
    collaborators(tree, program).join('\n'),
    /^src\/node\/crowded\.ts: Crowded is given 9 collaborators, more than 8: one, two,.*$/,
  );
  assert.deepEqual(lateFields(tree, program), [
    'src/node/hasty.ts: a callback that reads Hasty.second is passed on before that field is assigned',
  ]);
  for (const path of ['src/node/crowded.ts', 'src/node/hasty.ts']) remove(path);
});
