import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Permission } from '../../src/base/index.ts';
import { grownGroupFilter } from '../../src/service/auth/filter-growth.ts';
import { storedFilter } from '../../src/service/auth/stored-filter.ts';
import { type NewGroupSettings, settingsOf } from '../../src/service/consumers/group-info.ts';
import { namespacesFor } from '../../src/service/context/authorize.ts';
import type { FilterOrigin } from '../../src/state-machines/stream/index.ts';

const ONE_GROUP = { groups: ['billing'] };
const TENANT = { namespaces: ['/a/**'], ...ONE_GROUP };
const TYPED = { orderBy: [{ namespace: '/a/orders/{id}' }], derivedOrder: true } as const;

function grow(limits: Partial<Permission>, given: NewGroupSettings = {}, origin: FilterOrigin = {}): unknown {
  const permission: Permission = { actions: ['consume'], streams: [], namespaces: [], ...limits };
  const caller = { principal: 'worker', permissions: [permission] };
  const access = { caller, streamName: '', scope: namespacesFor(caller, 'consume', '', 'billing') };
  const group = { name: 'billing', settings: settingsOf({ filter: { globs: ['/a/orders/*'] }, ...given }), ...origin };
  return grownGroupFilter(access, group, storedFilter({ globs: ['/a/pay/*'] }))?.globs;
}

test('a consumer group from before version 6 grows, unless its filter may be what confines the caller', () => {
  for (const globs of [grow({}), grow(ONE_GROUP, TYPED), grow(TENANT, {}, { limitedTo: ['/a/**'] })])
    assert.deepEqual(globs, ['/a/orders/*', '/a/pay/*']);
  for (const call of [
    () => grow(ONE_GROUP),
    () => grow(TENANT),
    () => grow(ONE_GROUP, {}, { limitedTo: ['/a/**'] }),
    () => grow(ONE_GROUP, { filter: { globs: ['/a/orders/**'] }, ...TYPED }),
    () => grow({}, TYPED, { grows: false }),
  ])
    assert.throws(call, { code: 'PERMISSION_DENIED' });
});
