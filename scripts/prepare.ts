/**
 * npm runs this to build the package when it is installed from git. It also runs after `npm install` and `npm ci` in a
 * checkout, so an existing build is kept. Otherwise `npm ci --omit=dev` would reinstall the compiler. Setup installs
 * packages with `--ignore-scripts`, so the two do not call each other.
 */
import { existsSync } from 'node:fs';
import { setup } from './setup.ts';

if (!existsSync(new URL('../dist', import.meta.url))) await setup({ declarations: true });
