/**
 * `npm run compat` rewrites the report of the current TypeScript API.
 * `npm run compat -- COMMIT CHECKOUT` records a release from a built checkout of it.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { apiReport } from './api-report.ts';
import { cliFlags } from './cli-flags.ts';
import { nodeSurface } from './node-surface.ts';
import { CURRENT_API_PATH, formatApi, ROOT, recordPath } from './records.ts';

const [commit, checkout] = process.argv.slice(2);
if (commit === undefined) writeFileSync(CURRENT_API_PATH, formatApi(apiReport(ROOT)));
else if (checkout !== undefined && /^[0-9a-f]{7,40}$/.test(commit)) await recordRelease(commit, resolve(checkout));
else {
  console.error('usage: npm run compat [-- COMMIT CHECKOUT]');
  process.exitCode = 2;
}

async function recordRelease(release: string, root: string): Promise<void> {
  const lists = { cli: await cliFlags(root), ...(await nodeSurface(root)) };
  const uncovered = lists.cli
    .flatMap((entry) => /^(.*: )--json$/.exec(entry)?.[1] ?? [])
    .filter((command) => !lists.json.some((key) => key.startsWith(command)));
  for (const command of uncovered) console.error(`warning: ${command}no JSON keys recorded; see json-keys.ts`);
  mkdirSync(recordPath(release), { recursive: true });
  for (const [name, entries] of Object.entries(lists))
    writeFileSync(recordPath(release, `${name}.txt`), `${[...new Set(entries)].sort().join('\n')}\n`);
  writeFileSync(recordPath(release, 'api.yaml'), formatApi(apiReport(root)));
  const image = recordPath(release, 'protocol.binpb');
  execFileSync(join(ROOT, 'node_modules/.bin/buf'), ['build', '--exclude-source-info', '-o', image], { cwd: root });
}
