/** Sets a flag as on the given version of Node.js, and prints the result and the flag's effect. */
import { runInNewContext } from 'node:vm';
import { setV8Flag } from '../../../src/platform/index.ts';

Object.defineProperty(process.versions, 'node', { value: process.argv[2] });
process.stdout.write(`${setV8Flag('--expose-gc')} ${runInNewContext('typeof gc')}`);
