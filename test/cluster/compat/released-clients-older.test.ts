import { releases } from '../../../scripts/compat/records.js';
import { LAST_RELEASE } from './release-build.js';
import { testClientsOf } from './released-clients.js';

for (const release of releases()) if (release !== LAST_RELEASE) testClientsOf(release);
