import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSliced, TimeSlicer } from '../../src/async/index.ts';

/** A fake event loop. Time advances only while a reader works, and the test runs each iteration. */
class Loop {
  now = 0;
  turn = 0;
  private planned: (() => void)[] = [];
  readonly slices = new TimeSlicer({ nowMs: () => this.now, soon: (run) => this.planned.push(run) });

  /** Runs one iteration: each callback scheduled before it, followed by its microtasks. */
  async run(): Promise<void> {
    this.turn++;
    for (const run of this.planned.splice(0)) {
      run();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  async runUntil(isOver: () => boolean): Promise<void> {
    for (let count = 0; !isOver(); count++) {
      assert.ok(count < 10_000, 'it ends');
      await this.run();
    }
  }
}

/** Simulates `ms` of work in steps of 0.25 ms. */
function* work(loop: Loop, ms: number, onStep: () => void): Generator<void, string, void> {
  for (let done = 0; done < ms; done += 0.25) {
    loop.now += 0.25;
    onStep();
    yield;
  }
  return 'done';
}

test('a single reader uses the full read budget of each event loop iteration, but no more', async () => {
  const loop = new Loop();
  const perTurn = new Map<number, number>();
  const onStep = (): void => void perTurn.set(loop.turn, (perTurn.get(loop.turn) ?? 0) + 0.25);
  assert.equal(runSliced(loop.slices, work(loop, 5, onStep)), 'done', 'short work does not yield');
  const long = Promise.resolve(runSliced(loop.slices, work(loop, 100, onStep)));
  let over = false;
  void long.then(() => {
    over = true;
  });
  await loop.runUntil(() => over);
  assert.equal(await long, 'done');
  assert.ok(Math.max(...perTurn.values()) <= 10.25, `${[...perTurn.values()]}`);
  assert.ok(loop.turn <= 12, `${loop.turn} turns for 105 ms`);
});

test("many readers share each iteration's budget in round-robin time slices", async () => {
  const loop = new Loop();
  const perTurn = new Map<number, number>();
  const done: number[] = [];
  const slices: number[] = [];
  for (let reader = 0; reader < 50; reader++) {
    const onStep = (): void => {
      perTurn.set(loop.turn, (perTurn.get(loop.turn) ?? 0) + 0.25);
      if (slices.at(-1) !== reader) slices.push(reader);
    };
    const start = async (): Promise<void> => {
      if (loop.slices.isDue) await loop.slices.next();
      await runSliced(loop.slices, work(loop, 8, onStep));
      done.push(reader);
    };
    void start();
  }
  await loop.runUntil(() => done.length === 50);
  assert.ok(Math.max(...perTurn.values()) <= 10.25, `a turn had ${Math.max(...perTurn.values())} ms of readers' work`);
  assert.deepEqual(
    slices.slice(1, 50),
    Array.from({ length: 49 }, (_, at) => at + 1),
    'readers run round-robin',
  );
  assert.ok(loop.turn <= 60, `${loop.turn} turns for 400 ms`);
});

test('a new reader queues behind waiting readers', async () => {
  const loop = new Loop();
  const order: string[] = [];
  assert.equal(loop.slices.isDue, false);
  loop.now += 20;
  assert.equal(loop.slices.isDue, true);
  void loop.slices.next().then(() => {
    order.push('first');
    loop.now += 20;
  });
  void loop.slices.next().then(() => order.push('second'));
  await loop.run();
  assert.deepEqual(order, ['first']);
  assert.equal(loop.slices.isDue, true);
  void loop.slices.next().then(() => order.push('third'));
  await loop.run();
  assert.deepEqual(order, ['first', 'second', 'third']);
});
