import { LAST_RELEASE } from './release-build.js';
import { testClientsOf } from './released-clients.js';

testClientsOf(LAST_RELEASE);
