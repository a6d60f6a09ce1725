import type { Receipt } from '../produce/receipt.js';

/** The receipt of a command. */
export interface ChangeReceipt<State, Position = string> extends Receipt {
  /**
   * The state after the appended events, computed on first access. It throws if `evolve` does, or if the events had to
   * be read back and that failed. The command has succeeded in either case.
   */
  readonly state: State;
  /** The position after the appended events, for `expectPosition`. */
  readonly position: Position;
}

/** The properties are lazy, so that a command neither pays for them nor fails after its append. */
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
