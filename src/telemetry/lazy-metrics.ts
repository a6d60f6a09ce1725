/**
 * Metrics without labels that are cheap to update. prom-client validates and hashes labels on every update, even if
 * there are none, so these pass their updates on in bulk, at the latest when they are read.
 */
import { Counter, type CounterConfiguration, Histogram, type HistogramConfiguration } from 'prom-client';

const PENDING_VALUES_MAX = 256;

export function lazyCounter(configuration: CounterConfiguration<string>): Counter {
  let pending = 0;
  const counter = new Counter({ collect, ...configuration });
  const inc = counter.inc.bind(counter);
  function collect(): void {
    inc(pending);
    pending = 0;
  }
  counter.inc = (first: number | object = 1, by?: number): void => {
    if (typeof first === 'number') pending += first;
    else inc(first, by);
  };
  return counter;
}

export function lazyHistogram(configuration: HistogramConfiguration<string>): Histogram {
  const pending: number[] = [];
  const histogram = new Histogram({ collect, ...configuration });
  const observe = histogram.observe.bind(histogram);
  function collect(): void {
    for (const value of pending.splice(0)) observe(value);
  }
  histogram.observe = (first: number | object, value?: number): void => {
    if (typeof first !== 'number') observe(first, value ?? Number.NaN);
    else if (pending.push(first) === PENDING_VALUES_MAX) collect();
  };
  return histogram;
}
