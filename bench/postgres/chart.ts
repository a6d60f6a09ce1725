import { writeFile } from 'node:fs/promises';
import { parse, View } from 'vega';
import { compile } from 'vega-lite';

/** The label of each figure in the chart. */
const LABELS = {
  'commands/s': 'Commands',
  'cached commands/s': 'Cached commands',
  'commands from 16 clients/s': 'Commands, 16 clients',
  'contended commands/s': 'Contended commands',
  'claims/s': 'Conditional appends',
  'loads/s': 'Loads',
  'loads beside a writer/s': 'Loads beside a writer',
  'gets/s': 'Gets by id',
  'fill/s': 'Bulk import',
  'commands: latency ms': 'One command at a time',
  'loads: latency ms': 'One load at a time',
};

const WINNERS = ['Flotilla is faster', 'PostgreSQL is faster'];

/** Draws Flotilla's speed relative to PostgreSQL. `ratioOf` returns NaN for a figure that was not measured. */
export async function drawChart(file: string, ratioOf: (figure: string) => number): Promise<void> {
  const values = Object.entries(LABELS).flatMap(([figure, label]) => {
    const speed = figure.endsWith('/s') ? ratioOf(figure) : 1 / ratioOf(figure);
    return Number.isNaN(speed) ? [] : [{ label, speed, winner: WINNERS[Number(speed < 1)] }];
  });
  const { spec } = compile({
    width: 380,
    padding: 12,
    config: {
      axis: { labelFontSize: 12, titleFontSize: 12, labelLimit: 0 },
      legend: { labelFontSize: 12, labelLimit: 0 },
    },
    layer: [
      {
        data: { values },
        mark: 'bar',
        encoding: {
          y: { field: 'label', type: 'nominal', sort: null, title: null },
          x: { field: 'speed', type: 'quantitative', title: 'Speed of Flotilla (PostgreSQL = 1)' },
          color: { field: 'winner', scale: { domain: WINNERS }, legend: { title: null, orient: 'bottom' } },
        },
      },
      { data: { values: [{}] }, mark: { type: 'rule', strokeDash: [4, 3] }, encoding: { x: { datum: 1 } } },
    ],
  });
  await writeFile(file, `${await new View(parse(spec), { renderer: 'none' }).toSVG()}\n`);
}
