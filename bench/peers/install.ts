/** Installs the peers' packages if they differ from their lockfile. */
import { fileURLToPath } from 'node:url';
import { install, installState } from '../../scripts/setup/install.ts';

const PEERS = fileURLToPath(new URL('.', import.meta.url));

if (installState(PEERS) !== undefined) await install(PEERS, new Set());
