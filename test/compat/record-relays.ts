/** Rewrites relays.jsonl with the relayed calls of this checkout: `node test/compat/record-relays.ts`. */
import { writeFileSync } from 'node:fs';
import { recordRelayedCalls } from './relay-scenario.ts';

const calls = await recordRelayedCalls();
const lines = calls.toSorted((a, b) => a.name.localeCompare(b.name)).map((call) => JSON.stringify(call));
writeFileSync(new URL('relays.jsonl', import.meta.url), `${[...new Set(lines)].join('\n')}\n`);
