/**
 * Generates programs, which are handlers as data. plain-handler.ts executes them.
 *
 * A program must have only one possible outcome, although a cluster does simultaneous work in any order. So at most one
 * branch of a fork does anything at once, and the others begin by taking time. The exception is a fan, whose branches
 * can neither fail nor win. plain-function.ts then lengthens durations until no two of them end at the same tick.
 */
import { seededRandom } from '../../src/base/index.ts';

export const VALUES = [
  () => 'text',
  () => 0,
  () => null,
  () => false,
  () => Number.NaN,
  () => new Date(86_400_000),
  () => 2n ** 70n,
  () => Buffer.from('bytes'),
  () => new Uint8Array([0, 255]),
  () => new Set([1n, 'one']),
  () => new Map<unknown, unknown>([[new Date(0), new Set([Buffer.from('a')])]]),
  () => [undefined, { at: new Date(1), text: '1970-01-01T00:00:00.001Z' }],
  () => ({ id: 7n, types: 'Date', rows: [{ total: Number.NEGATIVE_INFINITY, note: null }] }),
  // A signal cannot be undefined, so this is the last.
  () => undefined,
];

export interface Program {
  readonly seed: number;
  /** The statements of each run, by the run's label. The first run is `root`, or a `prelude` that restarts as it. */
  readonly runs: Record<string, object[]>;
  /** The duration of a step by `NAME`, of its `RetryAfter` by `NAME defer`, and until its signal by `NAME signal`. */
  readonly ticks: Record<string, number>;
  /** The index in `VALUES` of each step's result or signal. */
  readonly values: Record<string, number>;
  /** The other awaits that are left out, because an awaited wait would be open. */
  readonly omitted: string[];
  /** Whether an operator restarts the run after its first failure. */
  readonly restarts: boolean;
}

/** `forks` and `children` are the levels of each that may still be nested. */
type Room = { readonly forks: number; readonly children: number };

class Generator {
  readonly program: Program;
  private readonly random;
  private names = 0;
  /** Once it is used up, only simple statements follow. */
  private budget: number;

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.program = { seed, runs: {}, ticks: {}, values: {}, omitted: [], restarts: this.oneIn(2) };
    this.budget = 4 + this.below(12);
    this.program.runs.root = this.body({ forks: 2, children: 2 }, 2 + this.below(3));
    if (seed % 4 === 3) this.addConversation();
  }

  /** Messages repeat, and those that the prelude leaves unread must reach the root. Large results need a base. */
  private addConversation(): void {
    const { runs } = this.program;
    const post = () => this.run({ posts: this.several(1, 4, () => this.pick(['a', 'b', 'c', 'd', 'e'])) });
    const takes = () => this.several(0, 3, () => this.node('take'));
    const large = () => this.several(0, 1, () => this.run({ length: this.pick([20_000, 20_000, 200_000]) }));
    const sleep = this.node('sleep');
    this.program.ticks[sleep.name] = 1;
    runs.prelude = [...large(), post(), ...takes(), sleep, post(), ...takes()];
    runs.root.unshift(...takes(), ...large(), post(), ...takes());
  }

  private below(count: number): number {
    return Math.floor(this.random() * count);
  }

  private oneIn(count: number): boolean {
    return this.below(count) === 0;
  }

  private pick(items) {
    return items[this.below(items.length)];
  }

  private several(least: number, most: number, create) {
    return Array.from({ length: least + this.below(most - least + 1) }, (_, at) => create(at));
  }

  private node(kind: string, fields = {}) {
    this.budget--;
    return { kind, name: `${kind}${++this.names}`, ...fields };
  }

  private takeTime(key: string): void {
    this.program.ticks[key] = 1 + this.below(3);
  }

  /** A handler's own statements. Only these can be sure that no `catch` surrounds them, and that they lose no race. */
  private body(room: Room, length: number) {
    const statements = Array.from({ length }, () => (this.oneIn(10) ? this.later(room) : this.statement(room)));
    if (this.oneIn(4)) statements.splice(this.below(length + 1), 0, this.node('hiccup', { isDeferral: this.oneIn(2) }));
    if (this.oneIn(10)) statements.push(this.throwing());
    return statements;
  }

  private statements(room: Room, least: number, most: number) {
    return this.several(least, most, () => this.statement(room));
  }

  private statement(room: Room) {
    const simple = [
      () => this.step(),
      () => this.step(),
      () => this.timed({ ...room, children: 0 }),
      () => this.other(),
    ];
    if (this.budget <= 0) return this.pick(simple)();
    const forks = [() => this.fork('all', room), () => this.fork('race', room), () => this.fork('race', room)];
    return this.pick([
      ...simple,
      ...(room.forks > 0 ? forks : []),
      ...(room.children > 0 ? [() => this.call(room, false), () => this.map(room), () => this.map(room)] : []),
      () => this.fan(),
      () => this.overtaking(),
      () => this.earlySignal(),
      () => this.attempt(room),
      () => this.attempt(room),
      () => this.node('scope', { body: this.statements(room, 1, 2) }),
    ])();
  }

  private run(fields = {}) {
    const node = this.node('run', { throws: [], ...fields });
    this.program.values[node.name] = this.below(VALUES.length);
    return node;
  }

  /** A step that succeeds at once, perhaps after some attempts. */
  private safeStep() {
    const retried = [['error'], ['error', 'error'], ['deferral'], ['deferral', 'error', 'deferral', 'error']];
    return this.run({ throws: this.oneIn(4) ? this.pick(retried) : [] });
  }

  private step() {
    const node = this.oneIn(8) ? this.failingStep() : this.safeStep();
    if (node.throws.includes('deferral') && this.oneIn(2)) this.takeTime(`${node.name} defer`);
    return { ...node, ...(this.oneIn(4) && { progress: this.pick(['before', 'inside']) }) };
  }

  private failingStep() {
    const how = this.pick([{ fails: 'permanent' }, { fails: 'error' }, { fails: 'error', attempts: 1 }]);
    return this.run({ ...how, isRepaired: this.oneIn(2) });
  }

  /** A statement that has no effect before a later tick. */
  private timed(room: Room) {
    const kind = this.pick(['sleep', 'waitFor', 'run', ...(room.children > 0 && this.budget > 0 ? ['call'] : [])]);
    if (kind === 'call') return this.call(room, true);
    const node = kind === 'run' ? this.run(this.oneIn(6) ? { fails: 'permanent' } : {}) : this.node(kind);
    const ends = kind === 'waitFor' ? this.pick([[''], [' signal'], ['', ' signal']]) : [''];
    for (const end of ends) this.takeTime(node.name + end);
    if (kind === 'waitFor') this.program.values[node.name] = this.below(VALUES.length - 1);
    return node;
  }

  /** The signal arrives during the step that precedes its wait. */
  private earlySignal() {
    const wait = this.node('waitFor');
    this.program.values[wait.name] = this.below(VALUES.length - 1);
    if (this.oneIn(2)) this.takeTime(wait.name);
    return this.node('scope', { body: [this.run({ sends: wait.name }), wait] });
  }

  private other() {
    return this.node('other', { how: this.pick(['microtasks', 'immediate', 'timer']) });
  }

  private throwing() {
    return this.node('throw', { isPermanent: this.oneIn(2) });
  }

  private fork(kind: string, room: Room) {
    const inner = { ...room, forks: room.forks - 1 };
    const prompt = this.below(4);
    const branches = this.several(2, 3, (at) => [
      ...(at === prompt ? [...this.several(0, 1, () => this.other()), this.step()] : [this.timed(inner)]),
      ...this.statements(inner, 0, 2),
      ...(this.oneIn(12) ? [this.throwing()] : []),
    ]);
    return this.node(kind, { branches });
  }

  private fan() {
    const branch = () => [...(this.oneIn(4) ? [this.other()] : []), this.safeStep()];
    return this.node('all', { branches: this.several(2, 3, branch) });
  }

  /** A step starts after another and ends before it. Later replays have both results, and must keep that order. */
  private overtaking() {
    const [slow, first, second] = [this.run(), this.run(), this.node('sleep')];
    for (const { name } of [slow, first, second]) this.takeTime(name);
    const branches = [
      [this.other(), this.safeStep()],
      [slow, ...this.several(0, 1, () => this.timed({ forks: 0, children: 0 }))],
    ];
    return this.node('scope', { body: [this.node(this.pick(['race', 'race', 'all']), { branches }), first, second] });
  }

  private attempt(room: Room) {
    const failures = [() => this.failingStep(), () => this.throwing(), () => this.map(room, true)];
    const failure = this.oneIn(4) ? [] : [this.pick(failures.slice(0, room.children > 0 ? 3 : 2))()];
    return this.node('try', {
      body: [...this.statements(room, 1 - failure.length, 1), ...failure],
      compensation: this.statements(room, 0, 1),
      afterwards: this.pick(['continue', 'continue', 'continue', 'continue', 'rethrow', 'wrap']),
      cleanup: this.oneIn(5) ? [this.safeStep()] : [],
    });
  }

  /** Starts a step, and awaits it only after others. */
  private later(room: Room) {
    const started = this.oneIn(3) ? this.failingStep() : this.timed(room);
    const sleep = this.node('sleep');
    this.takeTime(sleep.name);
    return this.node('later', {
      started,
      meanwhile: this.pick([[sleep], [this.safeStep()], [this.safeStep(), sleep]]),
    });
  }

  private child(statements) {
    const label = `child${++this.names}`;
    this.program.runs[label] = statements;
    return { label, ...this.pick([{}, { amount: this.below(9) }, { due: '2001-02-03T04:05:06.007Z', unknown: 1 }]) };
  }

  private call(room: Room, isTimed: boolean) {
    const inner = { forks: 1, children: room.children - 1 };
    const first = isTimed ? [this.timed(inner)] : [];
    return this.node('call', { input: this.child([...first, ...this.body(inner, this.below(3))]) });
  }

  private map(room: Room, hasFailure = false) {
    const inner = { forks: 1, children: room.children - 1 };
    const prompt = this.below(2);
    const statementsAt = (at: number) => {
      if (at === 0 && hasFailure) return [...(at === prompt ? [] : [this.timed(inner)]), this.failingStep()];
      if (at === prompt) return this.body(inner, 1 + this.below(2));
      if (this.oneIn(2)) return this.several(0, 2, () => this.safeStep());
      return [this.timed(inner), ...this.body(inner, this.below(2))];
    };
    const least = hasFailure || !this.oneIn(8) ? 2 : 0;
    return this.node('map', { inputs: this.several(least, 3, (at) => this.child(statementsAt(at))) });
  }
}

export function generateProgram(seed: number): Program {
  return new Generator(seed).program;
}
