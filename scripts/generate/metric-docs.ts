/** Generates the table of docs/reference/metrics.md. */
import { Registry } from 'prom-client';
import * as v from 'valibot';
import { registerMetrics } from '../../src/telemetry/metrics.ts';
import { table } from '../markdown.ts';

/** prom-client's types omit the label names. */
const DEFINITION = v.object({ name: v.string(), type: v.string(), help: v.string(), labelNames: v.array(v.string()) });

/** Returns Flotilla's own metrics, sorted by name. */
export function metricDefinitions(): v.InferOutput<typeof DEFINITION>[] {
  const registry = new Registry();
  registerMetrics(registry, false).close();
  return v.parse(v.array(DEFINITION), registry.getMetricsAsArray()).sort((a, b) => (a.name < b.name ? -1 : 1));
}

export function metricTable(): string {
  const code = (name: string): string => `\`${name}\``;
  return table(
    ['Name', 'Type', 'Labels', 'Description'],
    metricDefinitions().map(({ name, type, labelNames, help }) => [
      code(name),
      type,
      labelNames.map(code).join(', '),
      help,
    ]),
  );
}
