/**
 * Usage: node test/damage/main.ts [three|one] [--only PATTERN], after `npm run setup`
 *
 * Applies each kind of corruption to each kind of file in a node's data directory.
 *
 * three      Corrupt one of three nodes (default). It must recover automatically, and no read may return a wrong event
 *            or omit one.
 * one        Corrupt a single-node cluster. It must serve correct data or fail with an error that names the corruption.
 *
 * The "stale" cases restore a file from before the node's last start, when it lacks acknowledged events.
 *
 * `--only` selects cases by regular expression. If a case fails, keeps its data and exits with code 1.
 */
import { parseArgs } from 'node:util';
import { DAMAGE_CASES } from './cases.ts';
import { damageSingleNode } from './one-node.ts';
import { STALE_CASES } from './stale-cases.ts';
import { restoreStaleFiles } from './stale-files.ts';
import { Table } from './table.ts';
import { damageOneOfThree } from './three-nodes.ts';

const { values, positionals } = parseArgs({
  options: { only: { type: 'string', default: '' } },
  allowPositionals: true,
});
const [shape = 'three'] = positionals;
const run = { three: damageOneOfThree, one: damageSingleNode }[shape];
if (run === undefined) {
  process.stderr.write('usage: node test/damage/main.ts [three|one] [--only PATTERN]\n');
  process.exit(2);
}
const pattern = new RegExp(values.only);
const table = new Table();
const isSelected = ({ name }: { name: string }): boolean => pattern.test(name);
await run(DAMAGE_CASES.filter(isSelected), table);
await restoreStaleFiles(shape === 'one' ? 1 : 3, STALE_CASES.filter(isSelected), table);
table.print(shape === 'one' ? 'corruption in a single-node cluster' : 'corruption on one of three nodes');
process.exit(table.failed ? 1 : 0);
