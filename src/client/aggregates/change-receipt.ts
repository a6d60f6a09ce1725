import type { Receipt } from '../produce/receipt.js';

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
  return Object.defineProperties(receipt, { state: { get: state }, position: { get: positionOf } }) as ChangeReceipt<
    State,
    Position
  >;
}
