import { test } from 'node:test';
import { FIRST_VERSION, VERSION_4, VERSION_5, VERSION_6, VERSION_7 } from '../../../src/base/index.js';
import { rollingUpgradeFrom } from './rolling-upgrade.js';

const RELEASES = [
  { release: 'ad8c9e0', version: FIRST_VERSION, callCount: 58 },
  { release: '9d5ed7a', version: VERSION_4, callCount: 71 },
  { release: '1e824f7', version: VERSION_5, callCount: 85 },
  { release: 'd3fca2f', version: VERSION_6, callCount: 109 },
  { release: '68dee4a', version: VERSION_7, callCount: 110 },
] as const;

for (const origin of RELEASES)
  test(
    `a cluster of ${origin.release} is upgraded node by node under load, with a rollback`,
    rollingUpgradeFrom(origin),
  );
