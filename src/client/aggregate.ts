import { FlotillaError } from '../base/index.js';
import { literalGlob } from '../event/index.js';
import { checkOptions, checkTexts } from './arguments.js';
import { type CallOptions, signalOf } from './connection/signals.js';
import type { AppendOptions } from './produce/append-options.js';
import type { EventInput } from './produce/event-input.js';
import type { Receipt } from './produce/receipt.js';
import type { EventIterator } from './read/event.js';
import type { ReadOptions } from './read/event-read.js';
import type { EventForm } from './typed/event-form.js';

/** Which events make a state: those at and below a namespace, or those that globs select. */
export type AggregateScope = string | { readonly glob: string | readonly string[] };

/** The state that an event makes of the one before it, which stays as it is. */
export type Evolve<State, Out> = (state: State, event: Out) => State;

interface Source {
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
  read(options?: ReadOptions): EventIterator;
}

/** What events come to, and the way to add to them only what their state allows. */
export class Aggregate<State, Out, In> {
  private readonly source: Source;
  private readonly form: EventForm<Out, In>;
  private readonly globs: readonly string[];
  private readonly initial: State;
  private readonly evolve: Evolve<State, Out>;

  /** @internal Made by FlotillaClient. */
  constructor(
    source: Source,
    form: EventForm<Out, In>,
    options: { readonly of: AggregateScope; readonly initial: State; readonly evolve: Evolve<State, Out> },
  ) {
    checkOptions(options, { evolve: 'function' });
    const { of, initial, evolve } = options;
    this.source = source;
    this.form = form;
    this.globs = globsOf(of);
    this.initial = initial;
    this.evolve = evolve;
  }

  /** The state that all its events make. */
  async read(options: CallOptions = {}): Promise<State> {
    return (await this.readOn({ state: this.initial, last: undefined }, signalOf(options))).state;
  }

  /**
   * Appends what `decide` makes of the state, and nothing where that is nothing; then it resolves with undefined. Where
   * others were faster, `decide` is asked again, with the state that they have made. What it throws is passed on.
   */
  async change(
    decide: (state: State) => readonly In[] | Promise<readonly In[]>,
    options: CallOptions = {},
  ): Promise<Receipt | undefined> {
    const signal = signalOf(options);
    let known = await this.readOn({ state: this.initial, last: undefined }, signal);
    for (;;) {
      const events = this.form.encode(await decide(known.state));
      if (events.length === 0) return undefined;
      try {
        return await this.source.append(events, { expectNone: this.globs, after: known.last, signal });
      } catch (error) {
        if (!(error instanceof FlotillaError) || error.code !== 'CONDITION_FAILED') throw error;
        const { last } = known;
        known = await this.readOn(known, signal);
        // The node at hand is behind, and can't tell what was in the way.
        if (known.last === last) throw error;
      }
    }
  }

  private async readOn(
    { state, last }: { state: State; last: string | undefined },
    signal: AbortSignal | undefined,
  ): Promise<{ state: State; last: string | undefined }> {
    for await (const event of this.source.read({ glob: this.globs, startAfter: last, signal })) {
      state = this.evolve(state, this.form.decode(event));
      last = event.id;
    }
    return { state, last };
  }
}

function globsOf(of: AggregateScope): readonly string[] {
  if (typeof of === 'string') return [literalGlob(of), `${literalGlob(of)}/**`];
  checkOptions(of, {}, 'of');
  const globs = typeof of.glob === 'string' ? [of.glob] : of.glob;
  checkTexts(globs, 'glob');
  return globs;
}
