/** Runs `buf breaking` against the last release and fails unless the findings are exactly its known differences. */
import { spawnSync } from 'node:child_process';
import { basename, join } from 'node:path';
import { ROOT, recordPath, releases, unexplained } from './records.ts';

/** The exit code of buf if it ran and has findings. */
const HAS_FINDINGS = 100;

for (const release of releases()) {
  const problems = unexplained(findingsAgainst(release), release, 'protocol');
  for (const problem of problems) console.error(problem);
  if (problems.length > 0) process.exitCode = 1;
}

function findingsAgainst(release: string): string[] {
  const args = ['breaking', '--against', recordPath(release, 'protocol.binpb'), '--error-format', 'json'];
  const { status, stdout, stderr, error } = spawnSync(join(ROOT, 'node_modules/.bin/buf'), args, {
    cwd: ROOT,
    encoding: 'utf8',
  });
  if (status !== 0 && status !== HAS_FINDINGS) throw error ?? new Error(`buf breaking failed: ${stderr}`);
  return stdout
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const { path = '', message }: { path?: string; message: string } = JSON.parse(line);
      return `${basename(path)}: ${message}`;
    });
}
