/** The calls that the features need. An interface omits those that it does not have. */

export interface Input {
  /** Of the form `/AREA/ID/KIND`. */
  readonly namespace: string;
  readonly data: { readonly amount: number; readonly note: string };
  readonly tags?: readonly string[];
  readonly parentId?: string;
  readonly delayMs?: number;
}

export interface Query {
  readonly glob?: string;
  readonly tag?: string;
  readonly where?: string;
  readonly startAfter?: string;
  readonly limit?: number;
  readonly last?: number;
  readonly latest?: boolean;
}

export type Stop = () => unknown;

/** A call that returns a number has parsed that many events or names. */
export interface Calls {
  read(query: Query): Promise<number>;
  get(id: string): Promise<unknown>;
  namespaces(glob: string): Promise<number>;
  trace(id: string): Promise<number>;
  scheduled(): Promise<number>;
  /** Builds a new projection. */
  project(glob: string, events: number): Promise<number>;
  append(events: readonly Input[]): Promise<unknown>;
  /** Appends the events independently of each other. */
  appendEach(events: readonly Input[]): Promise<unknown>;
  import(events: readonly Input[]): Promise<unknown>;
  /** Loads the aggregate of an event, and appends the event if the aggregate is unchanged. */
  command(event: Input): Promise<unknown>;
  /** Resolves when the subscription has started. */
  follow(glob: string, onEvent: () => void): Promise<Stop>;
  /** Creates a consumer group for the new events of {@link JOBS}. Default: the plain client creates it. */
  createGroup(group: string): Promise<Stop>;
  /** Handles and acknowledges this many jobs. */
  work(group: string, jobs: number): Promise<unknown>;
  /** Returns the id of the first job. */
  enqueue(group: string, jobs: readonly Input[], unique: boolean): Promise<string>;
  waitFor(group: string, id: string): Promise<unknown>;
  job(group: string, id: string): Promise<unknown>;
  cancel(group: string, id: string): Promise<unknown>;
}

export type Api = Partial<Calls> & { close?(): unknown };

export const JOBS = '/jobs/*/due';
/** The jobs that a worker holds at once. */
export const CONCURRENCY = 100;

export const uniqueName = (): string => `n${Math.random().toString(36).slice(2, 12)}`;
export const aggregateOf = ({ namespace }: Input): string => namespace.slice(0, namespace.lastIndexOf('/'));

/** `done` resolves when `tick` has been called `count` times. */
export function countdown(count: number): { readonly done: Promise<void>; readonly tick: () => void } {
  let left = count;
  let finish = (): void => undefined;
  const done = new Promise<void>((resolve) => {
    finish = resolve;
  });
  return { done, tick: () => (--left === 0 ? finish() : undefined) };
}

export async function countOf<Item>(items: AsyncIterable<Item>, use?: (item: Item) => unknown): Promise<number> {
  let count = 0;
  for await (const item of items) {
    use?.(item);
    count++;
  }
  return count;
}
