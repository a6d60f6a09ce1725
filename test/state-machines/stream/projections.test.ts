import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../../src/base/index.ts';
import {
  changedProjections,
  type Projection,
  type ProjectionChange,
} from '../../../src/state-machines/stream/index.ts';

const name = 'p';
const filter = { globs: [], exclude: [], types: [], where: [], ignoreCase: false };
const CREATE = {
  action: 'begin',
  name,
  epoch: 0,
  filter,
  incarnation: 'i',
  pending: 'create',
  checkpoint: '',
} as const;

const assign = (epoch: number, instance: string): ProjectionChange => ({
  action: 'assign',
  name,
  epoch,
  instance,
  leaseMs: 1000,
});
const commit = (epoch: number, expected: string, checkpoint: string): ProjectionChange => ({
  action: 'commit',
  name,
  epoch,
  expected,
  checkpoint,
});

/** Applies each change as a separate record, starting at index 1. */
function after(...changes: ProjectionChange[]): readonly Projection[] {
  return changes.reduce<readonly Projection[]>(
    (all, change, at) => changedProjections(all, change, logIndex(at + 1)),
    [],
  );
}

test('only the first of two concurrent takeovers succeeds', () => {
  assert.equal(after(CREATE, CREATE, assign(1, 'a'), assign(1, 'b'))[0]?.instance, 'a');
});

test('a commit needs the current epoch and checkpoint', () => {
  const checkpointAfter = (...changes: ProjectionChange[]) => after(CREATE, assign(1, 'a'), ...changes)[0]?.checkpoint;
  const first = commit(2, '', '1');
  assert.equal(checkpointAfter(first, commit(2, '1', '2'), first), '2');
  assert.equal(checkpointAfter(assign(2, 'b'), first), '');
  assert.equal(checkpointAfter({ ...CREATE, epoch: 2, pending: 'rebuild' }, first), '');
  assert.equal(checkpointAfter({ action: 'delete', name, epoch: 2 }, CREATE, assign(4, 'a'), first), '');
});

test('the number of projections is limited', () => {
  const changes = Array.from({ length: LIMITS.projections + 1 }, (_, at) => ({ ...CREATE, name: `p${at}` }));
  assert.equal(after(...changes).length, LIMITS.projections);
});
