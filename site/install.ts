/** Installs the site's packages if they differ from its lockfile. */
import { fileURLToPath } from 'node:url';
import { install, installState } from '../scripts/setup/install.ts';

const SITE = fileURLToPath(new URL('.', import.meta.url));

if (installState(SITE) !== undefined) await install(SITE, new Set());
