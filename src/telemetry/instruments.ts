import { Counter, Gauge, Histogram, type Registry } from 'prom-client';

export type Instruments = ReturnType<typeof instrumentsOf>;

/** Makes the metrics of one registry. Everything of a closed set is there from the start, at 0. */
export function instrumentsOf(registry: Registry) {
  const registers = [registry];
  return {
    counter: (name: string, help: string) => new Counter({ name, help, registers }),
    /** A counter for each value of its label, which are a closed set. */
    counterBy: <Label extends string, Value extends string>(
      name: string,
      help: string,
      label: Label,
      values: readonly Value[],
    ) => {
      // Messages are counted by these: prom-client checks and hashes the labels in each call.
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
    /** A gauge for each value of its label, which are a closed set. */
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
    /** A gauge for each stream, of which a bounded number is measured. `reset` forgets those that are gone. */
    gaugeByStream: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['stream'] }),
    /** The same by peer, which only a leader measures. */
    gaugeByStreamAndPeer: (name: string, help: string) =>
      new Gauge({ name, help, registers, labelNames: ['stream', 'peer'] }),
    /** A gauge for each peer, by actor id. `reset` forgets one that left. */
    gaugeByPeer: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['peer'] }),
    /** By consumer group, of which a stream has a bounded number. `reset` forgets those that only a leader measures. */
    gaugeByGroup: (name: string, help: string) => new Gauge({ name, help, registers, labelNames: ['stream', 'group'] }),
    counterByGroup: (name: string, help: string) =>
      new Counter({ name, help, registers, labelNames: ['stream', 'group'] }),
    /** One of a closed set of states: its gauge is 1, the others' are 0. */
    state: <State extends string>(name: string, help: string, label: string, states: readonly State[]) => {
      const gauge = new Gauge({ name, help, registers, labelNames: [label] });
      for (const state of states) gauge.labels(state).set(0);
      return {
        set: (current: State) => {
          for (const state of states) gauge.labels(state).set(state === current ? 1 : 0);
        },
      };
    },
    stateByPeer: <State extends string>(name: string, help: string, states: readonly State[]) => {
      const gauge = new Gauge({ name, help, registers, labelNames: ['peer', 'state'] });
      return {
        set: ({ peer }: { readonly peer: number }, current: State) => {
          for (const state of states) gauge.set({ peer, state }, state === current ? 1 : 0);
        },
        reset: () => gauge.reset(),
      };
    },
    /** `buckets`: upper bounds, ascending, in the metric's unit. */
    histogram: (name: string, help: string, buckets: readonly number[]) =>
      new Histogram({ name, help, registers, buckets: [...buckets] }),
  };
}
