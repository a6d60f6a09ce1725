// Usage: node bench/scaling-plots.mjs [DIR]
// Draws the figures that bench/scaling.mjs stored in DIR (default: docs/images), one SVG file per benchmark.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, View } from 'vega';
import { compile } from 'vega-lite';

export const IMAGES = join(import.meta.dirname, '..', 'docs', 'images');

const MEMORY = { title: 'Peak memory of a node (MiB)', series: { peakMiB: 'Resident' } };
const SHORT_LABEL = "format(datum.value, '~s')";
const BYTES_LABEL = "datum.value < 1024 ? datum.value + ' B' : datum.value / 1024 + ' KiB'";

const PLOTS = {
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

function panelOf(rows, { field, ...axis }, { title, series, type = 'linear' }) {
  const values = rows.flatMap((row) =>
    Object.entries(series).map(([key, name]) => ({ x: row[field], y: row[key], name })),
  );
  const ticks = rows.map((row) => row[field]);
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

export async function drawPlots(directory) {
  const figures = JSON.parse(readFileSync(join(directory, 'scaling.json'), 'utf8'));
  for (const [name, { rows }] of Object.entries(figures)) {
    const { x, panels } = PLOTS[name];
    const { spec } = compile({
      columns: 2,
      concat: panels.map((panel) => panelOf(rows, x, panel)),
      resolve: { scale: { color: 'independent' } },
      padding: 12,
    });
    const file = join(directory, `scaling-${name}.svg`);
    writeFileSync(file, `${await new View(parse(spec), { renderer: 'none' }).toSVG()}\n`);
    console.error(`wrote ${file}`);
  }
}

if (process.argv[1] === import.meta.filename) await drawPlots(process.argv[2] ?? IMAGES);
