import assert from 'node:assert/strict';
import { test } from 'node:test';
import { plantedTree } from './planted-tree.ts';
import { lateFields } from './wiring-rules.ts';

const { tree, plant, remove } = plantedTree();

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
test('the wiring rule detects a field that is exposed before assignment', () => {
  plant('src/node/hasty.ts', HASTY);
  assert.deepEqual(lateFields(tree), [
    'src/node/hasty.ts: a callback that reads Hasty.second is passed on before that field is assigned',
  ]);
  remove('src/node/hasty.ts');
});
