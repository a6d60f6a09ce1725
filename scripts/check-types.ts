/**
 * Checks the types of the TypeScript and JavaScript source. Tests are not type-checked, but the scripts and benchmarks
 * import some of their helpers, and tsc checks every file that it loads. Its reports on those files are dropped.
 */
import { spawnSync } from 'node:child_process';

for (const project of ['tsconfig.json', 'tsconfig.javascript.json']) {
  const args = ['node_modules/typescript-native/bin/tsc', '-p', project, '--pretty', 'false'];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', maxBuffer: 2 ** 26 });
  // A report starts with the file's path, and its further lines are indented.
  const reports = stdout.match(/^\S.*\n(?: .*\n)*/gm) ?? [];
  const inSource = reports.filter((report) => !report.startsWith('test/'));
  const hasCrashed = status !== 0 && (reports.length === 0 || stderr !== '');
  process.stdout.write(inSource.join('') + stderr);
  if (inSource.length > 0 || hasCrashed) process.exitCode = 1;
}
