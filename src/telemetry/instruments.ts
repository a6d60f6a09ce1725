import { Counter, Gauge, Histogram, type Registry } from 'prom-client';

export type Instruments = ReturnType<typeof instrumentsOf>;

/** Returns factories for the metrics of one registry. All values of a fixed label set are initialized to 0. */
export function instrumentsOf(registry: Registry) {
  const registers = [registry];
  return {
    counter: (name: string, help: string) => new Counter({ name, help, registers }),
    /** A counter with one label that has a fixed set of values. */
    counterBy: <Label extends string, Value extends string>(
      name: string,
      help: string,
      label: Label,
      values: readonly Value[],
    ) => {
      // Count locally until a scrape. This runs per message, and prom-client hashes the labels on every call.
      const uncollected = new Map(values.map((value) => [value, 0]));
      const counter = new Counter({ name, help, registers, labelNames: [label], collect });
      function collect(): void {
        for (const [value, count] of uncollected) {
          counter.labels(value).inc(count);
          uncollected.set(value, 0);
        }
      }
      const inc = ({ [label]: value }: Record<Label, Value>, by = 1): void =>
        void uncollected.set(value, by + (uncollected.get(value) ?? 0));
      return { inc };
    },
    gauge: (name: string, help: string) => new Gauge({ name, help, registers }),
    /** A gauge with one label that has a fixed set of values. */
    gaugeBy: <Label extends string, Value extends string>(
      name: string,
      help: string,
      label: Label,
      values: readonly Value[],
    ) => {
      const gauge = new Gauge({ name, help, registers, labelNames: [label] });
      for (const value of values) gauge.labels(value).set(0);
      return { set: (value: Value, count: number) => gauge.labels(value).set(count) };
    },
    /** A gauge per stream, for a limited number of streams. `reset` removes stale series. */
    gaugeByStream: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['stream'] }),
    /** A gauge per stream and peer, which only the leader reports. */
    gaugeByStreamAndPeer: (name: string, help: string) =>
      new Gauge({ name, help, registers, labelNames: ['stream', 'peer'] }),
    /** A gauge per peer, labeled by actor id. `reset` removes the series of former peers. */
    gaugeByPeer: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['peer'] }),
    /** A gauge per consumer group, whose number is limited. `reset` removes the series after a leader change. */
    gaugeByGroup: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['stream', 'group'] }),
    counterByGroup: (name: string, help: string) =>
      new Counter({ name, help, registers, labelNames: ['stream', 'group'] }),
    gaugeByProjection: (name: string, help: string) =>
      new Gauge({ name, help, registers, labelNames: ['stream', 'projection'] }),
    ...enumGaugesOf(registers),
    /** `buckets` holds ascending upper bounds in the metric's unit. */
    histogram: (name: string, help: string, buckets: readonly number[]) =>
      new Histogram({ name, help, registers, buckets: [...buckets] }),
  };
}

function enumGaugesOf(registers: Registry[]) {
  return {
    /** An enum gauge: 1 for the current state and 0 for the others. */
    state: <State extends string>(name: string, help: string, label: string, states: readonly State[]) => {
      const gauge = new Gauge({ name, help, registers, labelNames: [label] });
      for (const state of states) gauge.labels(state).set(0);
      return {
        set: (current: State) => {
          for (const state of states) gauge.labels(state).set(state === current ? 1 : 0);
        },
      };
    },
    /** An enum gauge for each value of other labels. `reset` removes stale series. */
    stateBy: <Label extends string, State extends string>(
      name: string,
      help: string,
      labels: readonly Label[],
      states: readonly State[],
    ) => {
      const gauge = new Gauge<string>({ name, help, registers, labelNames: [...labels, 'state'] });
      const set = (values: Readonly<Record<Label, string | number>>, current: State): void => {
        for (const state of states) gauge.set({ ...values, state }, state === current ? 1 : 0);
      };
      return { set, reset: () => gauge.reset() };
    },
  };
}
