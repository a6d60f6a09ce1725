import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteBudget, type Evictable } from '../../src/base/index.ts';

/** Holds bytes until it is evicted. */
class Holder implements Evictable {
  evicted = false;
  private readonly budget: ByteBudget;
  private bytes = 0;

  constructor(budget: ByteBudget) {
    this.budget = budget;
    budget.list(this);
  }

  take(bytes: number): boolean {
    this.bytes += bytes;
    return this.budget.take(bytes);
  }

  evict(): void {
    this.evicted = true;
    this.budget.unmarkEvictable(this);
    this.budget.release(this.bytes);
    this.bytes = 0;
  }
}

test('evicts the oldest holders first, and only as many as needed', () => {
  const budget = new ByteBudget(100);
  const [first, second, third] = [new Holder(budget), new Holder(budget), new Holder(budget)];
  assert.equal(third.take(40), true);
  assert.equal(first.take(40), true);
  assert.equal(second.take(30), true);
  assert.deepEqual([first.evicted, second.evicted, third.evicted], [true, false, false]);
  assert.equal(budget.heldBytes, 70);
});

test('can evict the holder that requested the bytes', () => {
  const budget = new ByteBudget(100);
  const only = new Holder(budget);
  assert.equal(only.take(60), true);
  assert.equal(only.take(60), true);
  assert.equal(only.evicted, true);
  assert.equal(budget.heldBytes, 0);
});

test('never evicts bytes that have no registered holder, and fails if they exceed the budget', () => {
  const budget = new ByteBudget(100);
  assert.equal(budget.take(100), true);
  assert.equal(budget.take(1), false);
  budget.release(51);
  const holder = new Holder(budget);
  assert.equal(holder.take(51), true);
  assert.equal(holder.evicted, true);
  assert.equal(budget.heldBytes, 50);
});

test('a child budget evicts its own holders before those of its siblings', () => {
  const node = new ByteBudget(100);
  const greedy = new ByteBudget(60, node);
  const modest = new ByteBudget(60, node);
  const victim = new Holder(modest);
  victim.take(40);
  const oldest = new Holder(greedy);
  oldest.take(60);
  const newest = new Holder(greedy);
  assert.equal(newest.take(50), true);
  assert.deepEqual([victim.evicted, oldest.evicted, newest.evicted], [false, true, false]);
  assert.equal(node.heldBytes, 90);
  // This exceeds only the parent's limit, so the oldest holder across all child budgets is evicted.
  assert.equal(new Holder(modest).take(20), true);
  assert.equal(victim.evicted, true);
  assert.equal(node.heldBytes, 70);
});
