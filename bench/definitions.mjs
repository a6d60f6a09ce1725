/** Compares the time that `tsc` needs for 300 event definitions with the time for their schemas alone. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { plainProgram, typedProgram } from './definitions-program.mjs';

const DEFINITIONS = 300;
const folder = fileURLToPath(new URL('../.setup/definitions/', import.meta.url));
const tsc = fileURLToPath(new URL('../node_modules/typescript/bin/tsc', import.meta.url));
const compilerOptions = { strict: true, skipLibCheck: true, module: 'nodenext', types: [], noEmit: true };

function secondsFor(program) {
  writeFileSync(`${folder}program.ts`, program);
  const startMs = performance.now();
  execFileSync(process.execPath, [tsc, '-p', folder], { stdio: 'inherit' });
  return (performance.now() - startMs) / 1000;
}

mkdirSync(folder, { recursive: true });
writeFileSync(`${folder}tsconfig.json`, JSON.stringify({ compilerOptions, files: ['program.ts'] }));
const plain = secondsFor(plainProgram(DEFINITIONS));
const typed = secondsFor(typedProgram(DEFINITIONS, 'flotilla/client'));
const limit = 2 * plain + 2;
console.log(`schemas alone ${plain.toFixed(1)} s, with Flotilla ${typed.toFixed(1)} s, limit ${limit.toFixed(1)} s`);
process.exitCode = typed > limit ? 1 : 0;
