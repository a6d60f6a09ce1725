import { invalidArgument, LIMITS } from '../../base/index.ts';
import { signalOf } from '../connection/signals.ts';
import { checkOptions } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { UNTYPED_FORM } from '../produce/event-form.ts';
import type { Aggregate } from './aggregate.ts';
import { type ChangeReceipt, changeReceipt } from './change-receipt.ts';
import { Command, type CommandOptions, type CommandTarget, type Decide } from './command.ts';
import { positionOf } from './history.ts';
import type { Loaded } from './load.ts';

interface Loadable<State = unknown> {
  load(): Promise<Loaded<State>>;
}

/** The aggregates whose states one command receives, keyed by name. */
export interface Aggregates {
  readonly [name: string]: Loadable | readonly Loadable[];
}

/** The state of each aggregate, under the same name. */
export type StatesOf<Given extends Aggregates> = {
  -readonly [Name in keyof Given]: Given[Name] extends Loadable<infer State>
    ? State
    : Given[Name] extends readonly Loadable<infer State>[]
      ? State[]
      : never;
};

export type PositionsOf<Given extends Aggregates> = {
  readonly [Name in keyof Given]: Given[Name] extends Loadable ? string : string[];
};

export type JointReceipt<Given extends Aggregates> = ChangeReceipt<StatesOf<Given>, PositionsOf<Given>>;

type AnyAggregate<In> = Aggregate<unknown, unknown, In>;

const checkCommandOptions = optionsCheck<CommandOptions>({
  idempotencyKey: 'string',
  delivery: 'object',
  signal: 'signal',
});

/** Runs one command on several aggregates. */
export async function changeJointly<Given extends Aggregates, In>(
  target: CommandTarget<In>,
  aggregates: Given,
  decide: Decide<StatesOf<Given>, In>,
  options: CommandOptions,
): Promise<JointReceipt<Given> | undefined> {
  checkOptions(aggregates, {}, 'aggregates');
  if (typeof decide !== 'function') throw invalidArgument('decide: must be a value of type function');
  signalOf(options, checkCommandOptions);
  const entries = Object.entries(aggregates);
  const members = entries.flatMap(([name, value]) => [value].flat().map((each) => memberOf(each, name, target)));
  if (members.length < 1 || members.length > LIMITS.appendConditions)
    throw invalidArgument(`aggregates: a command takes 1 to ${LIMITS.appendConditions}, not ${members.length}`);
  const sizes = entries.map(([name, value]) => [name, Array.isArray(value) ? value.length : undefined] as const);
  const byName = <Result>(values: unknown[]): Result =>
    Object.fromEntries(
      sizes.map(([name, size]) => [name, size === undefined ? values.shift() : values.splice(0, size)]),
    ) as Result;

  const readers = members.map(({ reader }) => reader);
  const command = new Command(
    withMemberDefaults(encoderOf(target, members), members),
    readers,
    (states) => decide(byName(states)),
    options,
  );
  const outcome = await command.run();
  if (outcome === undefined) return undefined;
  return changeReceipt(
    outcome.receipt,
    () => byName(outcome.loads().map((load) => load.takeState())),
    () => byName(outcome.loads().map(({ history }) => positionOf(history))),
  );
}

function memberOf<In>(value: unknown, name: string, { context }: CommandTarget<In>): AnyAggregate<In> {
  // Avoid `instanceof`, which would reject some aggregates because `flotilla` and `flotilla/client` each bundle their
  // own copy of the class.
  const aggregate = value as AnyAggregate<In> | undefined;
  const own = aggregate?.reader?.context;
  if (aggregate === undefined || own === undefined) throw invalidArgument(`aggregates.${name}: must be an aggregate`);
  const first = context.incarnation.first;
  const ownFirst = own.incarnation.first;
  if (own.stream !== context.stream || (first !== '' && ownFirst !== '' && first !== ownFirst))
    throw invalidArgument(`aggregates.${name}: must belong to this client's stream "${context.stream}"`);
  return aggregate;
}

/** If an untyped client is given aggregates of one typed client, the events still have to match their definitions. */
function encoderOf<In>(target: CommandTarget<In>, members: readonly AnyAggregate<In>[]): CommandTarget<In> {
  const [form, ...others] = new Set(members.map((member) => member.target.form));
  const isUntyped = (target.form as unknown) === UNTYPED_FORM;
  return isUntyped && form !== undefined && others.length === 0 ? { ...target, form } : target;
}

/** The default metadata of the aggregates' views also applies, below that of the client that runs the command. */
function withMemberDefaults<In>(target: CommandTarget<In>, members: readonly AnyAggregate<In>[]): CommandTarget<In> {
  if (members.every((member) => member.target.defaults === target.defaults)) return target;
  const defaults = new Map(target.defaults);
  for (const [key, value] of members.flatMap((member) => [...(member.target.defaults ?? [])])) {
    if (target.defaults?.has(key)) continue;
    if ((defaults.get(key) ?? value) !== value)
      throw invalidArgument(
        `aggregates: their default metadata differs in "${key}"; call change() on a view that sets it`,
      );
    defaults.set(key, value);
  }
  return { ...target, defaults };
}
