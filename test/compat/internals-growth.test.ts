import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApiReport, Members } from '../../scripts/compat/api-report.js';
import { internalsGrowth } from '../../scripts/compat/internals-growth.js';

const TYPES = {
  $RunningNode: { service: '$Service', streams: 'internal' },
  $Service: { read: '$Read', parent: '$Service' },
  $Read: { '()': { arg0: '$Request', returns: '$Event' } },
  $Request: { order: ['"up"', '"down"'] },
  $Event: { id: 'string' },
};

const reportOf = (changed: Members): ApiReport => ({
  exports: {
    'flotilla type Service': '$Service',
    'flotilla type RunningNode': '$RunningNode',
    'flotilla value startNode': { '()': { returns: '$RunningNode' } },
    'flotilla/client type Event': '$Event',
  },
  types: { ...TYPES, ...changed },
});
const readWith = (changed: Members): Members => ({ $Read: { '()': { ...TYPES.$Read['()'], ...changed } } });

const CHANGES: readonly [what: string, changed: Members, growth: string[]][] = [
  ['a new method', { $Service: { ...TYPES.$Service, peek: '$Read' } }, ['Service.peek']],
  ['a new member of the node', { $RunningNode: { ...TYPES.$RunningNode, log: 'internal' } }, ['RunningNode.log']],
  ['a new nested field', { $Request: { ...TYPES.$Request, 'limit?': 'number' } }, ['Request.limit']],
  ['a new argument', readWith({ 'arg1?': 'string' }), ['Read.().arg1']],
  ['a new variant', readWith({ arg0: ['$Request', { id: 'string' }] }), ['Read.().arg0.id']],
  [
    'a type in place of a primitive',
    { $Request: { order: '$Order' }, $Order: { by: 'string' } },
    ['Request.order: $Order'],
  ],
  ['a new literal', { $Request: { order: ['"up"', '"down"', '"any"'] } }, []],
  ['a renamed type', { ...readWith({ arg0: '$Query' }), $Query: TYPES.$Request }, []],
  ['a new field of a client type', { $Event: { id: 'string', type: 'string' } }, []],
];

for (const [what, changed, growth] of CHANGES)
  test(`${what} ${growth.length > 0 ? 'counts' : 'does not count'} as growth of the internals`, () => {
    assert.deepEqual(internalsGrowth(reportOf({}), reportOf(changed)), growth);
  });
