/** The handler that executes a program. The same code runs as a plain function and as a task, in different worlds. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { hash } from 'node:crypto';
import { inspect } from 'node:util';
import { z } from 'zod';
import { Permanent, RetryAfter } from '../../src/client/index.ts';
import { type Program, VALUES } from './plain-programs.ts';

/** The backoffs and redeliveries of a run take only milliseconds, and never add up to half a tick. */
export const TICK_MS = 20_000;
export const ATTEMPTS = 3;

/** A second application of these schemas to their own output would change it, or refuse it. */
export const INPUT = z.object({
  label: z.string(),
  round: z.number().optional(),
  previous: z.string().default('none'),
  amount: z
    .number()
    .transform((amount) => amount * 100)
    .prefault(5),
  due: z.iso
    .datetime()
    .transform((text) => new Date(text))
    .optional(),
});
export const CHILD_OUTPUT = z.object({
  count: z.number().transform((count) => count + 1),
  results: z.array(z.unknown()),
});
const ROOT_INPUT = { label: 'root', due: '2020-02-29T00:00:00.000Z' };

export function firstInputOf({ runs }: Program) {
  return 'prelude' in runs ? { label: 'prelude' } : ROOT_INPUT;
}

/** The handler's surroundings. A `key` has the form `ROUND LABEL NAME`, and the round rises with a restart. */
export interface World {
  readonly round: number;
  readonly childTask: unknown;
  /** The handler has got a value or an error. */
  saw(key: string, what: string): void;
  /** A step's function begins. It throws during an outage. */
  begin(key: string, context): Promise<void>;
  /** A step's function takes time. It does not return if it is aborted. */
  work(key: string, ticks: number, context): Promise<void>;
  /** A step's function does something that the world can see. */
  effect(key: string, what: string, context): Promise<void>;
  /** An await that is not a step. */
  other(name: string, how: string): Promise<void>;
  /** Whether the handler should now throw an error that its next attempt will not meet. */
  hasHiccup(key: string): boolean;
  send(name: string, value: unknown): Promise<unknown>;
  /** Sends the signal `message`, with this text as its value and its id. */
  post(text: string): Promise<unknown>;
}

export const scope = new AsyncLocalStorage<string>();

export function show(value: unknown): string {
  return inspect(value, { depth: null, breakLength: Number.POSITIVE_INFINITY, compact: true, sorted: true });
}

/** A record adds to messages, and keeps only the first causes, so this leaves out the additions and the rest. */
export function showError(error): string {
  const parts = [];
  for (let part = error; part !== undefined && parts.length < 7; part = part.cause) {
    const planned = part.message.match(/planned \w+/)?.[0] ?? part.message;
    parts.push(part.name === 'StepFailed' ? part.name : `${part.name} ${part.code} (${planned})`);
  }
  return `${error.step ?? 'handler'}: ${parts.join(' < ')}`;
}

function plannedError(Type, name: string, cause = Object.assign(new RangeError('planned cause'), { code: 42 })) {
  return Object.assign(new Type(`planned ${name}`, { cause }), { code: `E_${name}` });
}

/** An application may change what it has got, which must not change what a replay gets. */
function spoil(value): void {
  if (value instanceof Date) value.setTime(5);
  else if (value instanceof Map || value instanceof Set) value.clear();
  else if (value instanceof Uint8Array) value.fill(1);
  else if (Array.isArray(value)) value.push('spoiled');
  else if (typeof value === 'object' && value !== null) value.isSpoiled = true;
}

class Call {
  private readonly program: Program;
  private readonly world: World;
  private readonly step;
  private readonly round: number;
  private readonly run: string;

  constructor(program: Program, world: World, step, { label, round = world.round }) {
    this.program = program;
    this.world = world;
    this.step = step;
    this.round = round;
    this.run = `${round} ${label}`;
  }

  /** `previous` is a digest of all that has led here. Effects and children include it. */
  async sequence(statements, previous: string): Promise<unknown[]> {
    const results = [];
    for (const node of statements) {
      if (node.progress === 'before') await this.step.progress({ run: this.run, name: node.name });
      const result = await this.execute(node, previous);
      if (node.kind === 'other' || node.kind === 'hiccup') continue;
      this.world.saw(`${this.run} ${node.name}`, `${show(result)} in ${scope.getStore()}`);
      previous = hash('sha256', previous + show(result)).slice(0, 8);
      spoil(result);
      results.push(result);
    }
    return results;
  }

  /** For a step, this returns the step's own promise. */
  private execute(node, previous: string) {
    const { step, world, program } = this;
    const { name } = node;
    const ms = program.ticks[name] && program.ticks[name] * TICK_MS;
    const inputOf = (input) => ({ ...input, round: this.round, previous });
    const branches = () => node.branches.map((branch) => this.sequence(branch, previous));
    switch (node.kind) {
      case 'run':
        return step.run(name, (context) => this.work(node, previous, context), { attempts: node.attempts });
      case 'sleep':
        return step.sleep(name, ms);
      case 'waitFor':
        return step.waitFor(name, { timeoutMs: ms });
      case 'take':
        return step.waitFor('message', { timeoutMs: 0 });
      case 'call':
        return step.call(name, world.childTask, inputOf(node.input));
      case 'map':
        return step.map(name, world.childTask, node.inputs.map(inputOf));
      case 'all':
        return Promise.all(branches());
      case 'race':
        return Promise.race(branches());
      case 'scope':
        return scope.run(name, () => this.sequence(node.body, previous));
      case 'try':
        return this.attempt(node, previous);
      case 'later':
        return this.later(node, previous);
      case 'other':
        return program.omitted.includes(name) ? undefined : world.other(name, node.how);
      case 'hiccup':
        if (!world.hasHiccup(`${this.run} ${name}`)) return undefined;
        throw node.isDeferral ? new RetryAfter(0) : new Error('a hiccup');
      default:
        throw plannedError(node.isPermanent ? Permanent : TypeError, name);
    }
  }

  private async attempt({ name, body, compensation, afterwards, cleanup }, previous: string) {
    try {
      return await this.sequence(body, previous);
    } catch (error) {
      this.world.saw(`${this.run} ${name} caught`, showError(error));
      const results = await this.sequence(compensation, previous + showError(error)).catch((second) => {
        this.world.saw(`${this.run} ${name} caught again`, showError(second));
        throw second;
      });
      if (afterwards === 'continue') return results;
      throw afterwards === 'wrap' ? plannedError(Error, name, error) : error;
    } finally {
      await this.sequence(cleanup, previous);
    }
  }

  private async later({ started, meanwhile }, previous: string) {
    const promise = this.execute(started, previous);
    return [await this.sequence(meanwhile, previous), await promise];
  }

  private async work(node, previous: string, context) {
    const { world, program } = this;
    const { name } = node;
    const key = `${this.run} ${name}`;
    const fails = node.isRepaired && this.round > 0 ? undefined : node.fails;
    const thrown = node.throws[context.attempt - 1] ?? fails;
    await world.begin(key, context);
    if (name in program.ticks) await world.work(key, program.ticks[name], context);
    if (node.progress === 'inside') await this.step.progress({ run: this.run, name });
    if (node.sends) await world.send(node.sends, VALUES[program.values[node.sends]]());
    for (const text of node.posts ?? []) await world.post(text);
    await world.effect(key, `after ${previous} in ${scope.getStore()}`, context);
    if (thrown === 'deferral') throw new RetryAfter((program.ticks[`${name} defer`] ?? 0) * TICK_MS);
    if (thrown !== undefined) throw plannedError(thrown === 'permanent' ? Permanent : Error, name);
    return node.length ? name.padEnd(node.length, '\u00e9"') : VALUES[program.values[name]]();
  }
}

export async function handle(program: Program, world: World, input, step) {
  const previous = show(input);
  spoil(input.due);
  const results = await new Call(program, world, step, input).sequence(program.runs[input.label], previous);
  if (input.label !== 'prelude') return { count: results.length, results };
  return step.restart({ ...ROOT_INPUT, previous: hash('sha256', show(results)) });
}
