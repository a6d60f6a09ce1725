/**
 * Records the relayed calls of this checkout, or of a built release:
 *
 *     node test/compat/record-relays.ts [CHECKOUT COMMIT]
 */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ROOT, recordPath } from '../../scripts/compat/records.ts';
import { recordRelayedCalls } from './relay-scenario.ts';

const [checkout, release = ''] = process.argv.slice(2);
const source = checkout === undefined ? join(ROOT, 'src') : resolve(checkout, 'dist/src');
const calls = await recordRelayedCalls((path) => import(pathToFileURL(join(source, path)).href));
const lines = calls.toSorted((a, b) => a.name.localeCompare(b.name)).map((call) => JSON.stringify(call));
const path = checkout === undefined ? join(ROOT, 'test/compat/relays.jsonl') : recordPath(release, 'relays.jsonl');
writeFileSync(path, `${[...new Set(lines)].join('\n')}\n`);
