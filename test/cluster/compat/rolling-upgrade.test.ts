import { test } from 'node:test';
import { VERSION_6 } from '../../../src/base/index.js';
import { rollingUpgradeFrom } from './rolling-upgrade.js';

test(
  'a cluster of the last release is upgraded node by node under load, with a rollback',
  rollingUpgradeFrom({ release: 'd3fca2f', version: VERSION_6, callCount: 109 }),
);
