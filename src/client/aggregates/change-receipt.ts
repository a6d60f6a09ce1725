import type { Receipt } from '../produce/receipt.ts';

/** The receipt of a command, which is a call to `change`. */
export type ChangeReceipt<State, Position = string> = Receipt & {
  /**
   * The state after the appended events, computed on first access. Accessing it throws if `evolve` throws, or if the
   * events had to be read back and that read failed. The command has succeeded in either case.
   */
  readonly state: State;
  /** The position after the appended events, for `expectPosition`. */
  readonly position: Position;
};

const OUTCOME = Symbol('outcome');

interface WithOutcome {
  readonly [OUTCOME]: { state(): unknown; position(): unknown };
}

/*
 * All receipts share these getters. V8 keeps an accessor in the old generation, so a closure per receipt would retain
 * each command's history until the next full collection.
 */
const STATE = {
  get(this: WithOutcome): unknown {
    return this[OUTCOME].state();
  },
};
const POSITION = {
  get(this: WithOutcome): unknown {
    return this[OUTCOME].position();
  },
};

/**
 * Builds the receipt. `state` and `position` are lazy, so that a command does not spend time computing them and cannot
 * fail after its append has succeeded.
 */
export function changeReceipt<State, Position>(
  receipt: Receipt,
  stateOf: () => State,
  positionOf: () => Position,
): ChangeReceipt<State, Position> {
  let known: { readonly state: State } | undefined;
  const state = (): State => {
    known ??= { state: stateOf() };
    return known.state;
  };
  Object.defineProperty(receipt, OUTCOME, { value: { state, position: positionOf }, configurable: true });
  Object.defineProperty(receipt, 'state', STATE);
  return Object.defineProperty(receipt, 'position', POSITION) as ChangeReceipt<State, Position>;
}
