/** Stores and draws the figures of the scaling benchmark. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { join } from 'node:path';
import { parse, View } from 'vega';
import { compile, type TopLevelSpec } from 'vega-lite';

export type Sweep = 'log-size' | 'event-size' | 'streams';
export type Row = Readonly<Record<string, number>>;

interface Axis {
  readonly field: string;
  readonly title: string;
  readonly labelExpr?: string;
}

interface Panel {
  readonly title: string;
  /** The label of each field that is drawn. */
  readonly series: Readonly<Record<string, string>>;
  readonly type?: 'linear' | 'log';
}

type PanelSpec = Extract<TopLevelSpec, { concat: unknown }>['concat'][number];

const MEMORY = { title: 'Peak memory of a node (MiB)', series: { peakMiB: 'Resident' } };
const SHORT_LABEL = "format(datum.value, '~s')";
const BYTES_LABEL = "datum.value < 1024 ? datum.value + ' B' : datum.value / 1024 + ' KiB'";

const PLOTS: Readonly<Record<Sweep, { x: Axis; panels: readonly Panel[] }>> = {
  'log-size': {
    x: { field: 'events', title: 'Events in the log' },
    panels: [
      { title: 'Events appended per second', series: { appended: 'Batches' } },
      { title: 'Events read per second', series: { read: 'From the start' } },
      { title: 'Gets per second', series: { gets: '64 in flight' } },
      MEMORY,
    ],
  },
  'event-size': {
    x: { field: 'bytes', title: 'Event size', labelExpr: BYTES_LABEL },
    panels: [
      {
        title: 'Events per second (log scale)',
        series: { appended: 'Append', read: 'Read from the start' },
        type: 'log',
      },
      { title: 'MiB per second', series: { appendedMiB: 'Append', readMiB: 'Read from the start' } },
      MEMORY,
    ],
  },
  streams: {
    x: { field: 'streams', title: 'Streams' },
    panels: [{ title: 'Events appended per second', series: { batched: 'Batches', single: 'Single events' } }, MEMORY],
  },
};

function panelOf(rows: readonly Row[], { field, ...axis }: Axis, { title, series, type = 'linear' }: Panel): PanelSpec {
  const values = rows.flatMap((row) =>
    Object.entries(series).map(([key, name]) => ({ x: row[field], y: row[key], name })),
  );
  const ticks = rows.flatMap((row) => row[field] ?? []);
  return {
    title,
    width: 250,
    height: 190,
    data: { values },
    mark: { type: 'line', point: true },
    encoding: {
      x: {
        field: 'x',
        type: 'quantitative',
        scale: { type: 'log', nice: false },
        axis: {
          values: ticks,
          labelExpr: SHORT_LABEL,
          labelOverlap: false,
          labelFlush: false,
          ...axis,
        },
      },
      y: {
        field: 'y',
        type: 'quantitative',
        scale: { type },
        axis: { title: null, labelExpr: SHORT_LABEL, tickCount: 5 },
      },
      color: { field: 'name', legend: { title: null, orient: 'bottom' } },
    },
  };
}

/** Replaces the sweep's plot and its part of scaling.json. */
export async function saveSweep(directory: string, sweep: Sweep, rows: readonly Row[]): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const file = join(directory, 'scaling.json');
  const stored: object = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  const machine = `${availableParallelism()} cores of ${cpus()[0]?.model}, Node.js ${process.versions.node}`;
  writeFileSync(file, `${JSON.stringify({ ...stored, [sweep]: { machine, rows } }, undefined, 2)}\n`);
  const { x, panels } = PLOTS[sweep];
  const { spec } = compile({
    columns: 2,
    concat: panels.map((panel) => panelOf(rows, x, panel)),
    resolve: { scale: { color: 'independent' } },
    padding: 12,
  });
  const image = await new View(parse(spec), { renderer: 'none' }).toSVG();
  writeFileSync(join(directory, `scaling-${sweep}.svg`), `${image}\n`);
}
