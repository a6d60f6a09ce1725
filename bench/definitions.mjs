/** Compares the CPU time that `tsc` needs for 300 event definitions with the time for their schemas alone. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { plainProgram, typedProgram } from './definitions-program.mjs';

const DEFINITIONS = 300;
const folder = fileURLToPath(new URL('../.setup/definitions/', import.meta.url));
const tsc = fileURLToPath(new URL('../node_modules/typescript/bin/tsc', import.meta.url));
const compilerOptions = { strict: true, skipLibCheck: true, module: 'nodenext', types: [], noEmit: true };

const REPORT_CPU = 'data:text/javascript,process.on("exit", () => console.log(JSON.stringify(process.cpuUsage())))';

/** Returns CPU seconds, which depend less on the machine's load than elapsed time does. */
function secondsFor(program) {
  writeFileSync(`${folder}program.ts`, program);
  const output = execFileSync(process.execPath, ['--import', REPORT_CPU, tsc, '-p', folder], { encoding: 'utf8' });
  const { user, system } = JSON.parse(output);
  return (user + system) / 1e6;
}

mkdirSync(folder, { recursive: true });
writeFileSync(`${folder}tsconfig.json`, JSON.stringify({ compilerOptions, files: ['program.ts'] }));
const programs = [plainProgram(DEFINITIONS), typedProgram(DEFINITIONS, 'flotilla/client')];
const runs = [1, 2, 3].map(() => programs.map(secondsFor));
for (const run of runs) console.log(run.map((seconds) => `${seconds.toFixed(1)} s`).join(', '));
const [plain, typed] = programs.map((_, at) => runs.map((run) => run[at]).sort((left, right) => left - right)[1]);
const limit = 2 * plain + 2;
console.log(
  `median: schemas alone ${plain.toFixed(1)} s, with Flotilla ${typed.toFixed(1)} s, limit ${limit.toFixed(1)} s`,
);
process.exitCode = typed > limit ? 1 : 0;
