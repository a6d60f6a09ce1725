import { test } from 'node:test';
import { VERSION_7 } from '../../../src/base/index.js';
import { LAST_RELEASE } from './release-build.js';
import { rollingUpgradeFrom } from './rolling-upgrade.js';

test(
  'a cluster of the last release is upgraded node by node under load, with a rollback',
  rollingUpgradeFrom({ release: LAST_RELEASE, version: VERSION_7, callCount: 112 }),
);
