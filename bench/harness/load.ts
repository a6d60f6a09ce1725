/** Generates load. */

export type Operation = () => Promise<unknown>;
export type IsOver = (elapsedMs: number, completed: number) => boolean;
export type Pair<Item> = readonly [Item, Item];

export interface Repeated {
  readonly completed: number;
  readonly perSecond: number;
  readonly latenciesMs: readonly number[];
}

export const times = <Item>(length: number, create: (at: number) => Item): Item[] =>
  Array.from({ length }, (_, at) => create(at));

/** The time between two requests of independent users, which is exponentially distributed. */
export function randomGapMs(perSecond: number, random = Math.random): number {
  return (-1000 * Math.log(1 - random())) / perSecond;
}

/** Waits for at least one call, so that even a very short measurement has a result. */
export function afterSeconds(seconds: number): IsOver {
  return (elapsedMs, completed) => completed > 0 && elapsedMs >= 1000 * seconds;
}

export function afterCalls(calls: number): IsOver {
  return (_elapsedMs, completed) => completed >= calls;
}

export function repeat(operation: Operation, inFlight: number, isOver: IsOver): Promise<Repeated> {
  return repeatEach(new Array<Operation>(inFlight).fill(operation), isOver);
}

/** Keeps one call of each operation in flight. */
export async function repeatEach(operations: readonly Operation[], isOver: IsOver): Promise<Repeated> {
  const latenciesMs: number[] = [];
  const startMs = performance.now();
  const loop = async (operation: Operation): Promise<void> => {
    for (let sentMs = performance.now(); !isOver(sentMs - startMs, latenciesMs.length); sentMs = performance.now()) {
      await operation();
      latenciesMs.push(performance.now() - sentMs);
    }
  };
  await Promise.all(operations.map(loop));
  const completed = latenciesMs.length;
  return { completed, perSecond: (1000 * completed) / (performance.now() - startMs), latenciesMs };
}

/**
 * Measures the sides in turn and reverses their order every round, so that changes in the machine's speed affect all.
 * Each round's results are in the order of `sides`.
 */
export async function takeTurns<Side, Result>(
  sides: readonly Side[],
  rounds: number,
  measure: (side: Side, round: number) => Promise<Result>,
): Promise<Result[][]> {
  const results = times(rounds, (): Result[] => []);
  const turns = [...sides.entries()];
  for (const [round, row] of results.entries()) {
    for (const [at, side] of turns) row[at] = await measure(side, round);
    turns.reverse();
  }
  return results;
}

/** `takeTurns` for two sides. */
export async function alternate<Side, Result>(
  sides: Pair<Side>,
  rounds: number,
  measure: (side: Side) => Promise<Result>,
): Promise<Pair<Result>[]> {
  return (await takeTurns(sides, rounds, (side) => measure(side))) as [Result, Result][];
}
