/**
 * Records the interfaces of this checkout. Run `npm run setup` first.
 *
 *     node scripts/compat/record.ts           rewrites the report of the current TypeScript API
 *     node scripts/compat/record.ts COMMIT    records this checkout as the release COMMIT
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { apiReport } from './api-report.ts';
import { cliFlags } from './cli-flags.ts';
import { nodeSurface } from './node-surface.ts';
import { CURRENT_API_PATH, formatApi, ROOT, recordPath } from './records.ts';

const [commit, ...others] = process.argv.slice(2);
if (commit === undefined) writeFileSync(CURRENT_API_PATH, formatApi(apiReport(ROOT)));
else if (others.length > 0 || !/^[0-9a-f]{7,40}$/.test(commit)) refuse('usage: node scripts/compat/record.ts [COMMIT]');
else if (!isCheckedOut(commit)) refuse(`the product in this checkout is not that of ${commit}; check that commit out`);
else await recordRelease(commit);

function refuse(message: string): void {
  console.error(message);
  process.exitCode = 2;
}

/** Only the product must be unchanged, because recording may need new commands in json-keys.ts. */
function isCheckedOut(release: string): boolean {
  const args = ['diff', '--quiet', release, '--', 'src', 'cli', 'proto'];
  return spawnSync('git', args, { cwd: ROOT }).status === 0;
}

async function recordRelease(release: string): Promise<void> {
  const lists = { cli: await cliFlags(ROOT), ...(await nodeSurface()) };
  const uncovered = lists.cli
    .flatMap((entry) => /^(.*: )--json$/.exec(entry)?.[1] ?? [])
    .filter((command) => !lists.json.some((key) => key.startsWith(command)));
  for (const command of uncovered) console.error(`warning: ${command}no JSON keys recorded; see json-keys.ts`);
  mkdirSync(recordPath(release), { recursive: true });
  for (const [name, entries] of Object.entries(lists))
    writeFileSync(recordPath(release, `${name}.txt`), `${[...new Set(entries)].sort().join('\n')}\n`);
  writeFileSync(recordPath(release, 'api.yaml'), formatApi(apiReport(ROOT)));
  copyFileSync(join(ROOT, 'test/compat/relays.jsonl'), recordPath(release, 'relays.jsonl'));
  const image = recordPath(release, 'protocol.binpb');
  execFileSync(join(ROOT, 'node_modules/.bin/buf'), ['build', '--exclude-source-info', '-o', image], { cwd: ROOT });
}
