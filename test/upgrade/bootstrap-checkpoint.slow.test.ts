import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import { ClusterMachine } from '../../src/state-machines/cluster/index.ts';
import { bootstrapCheckpoint } from '../../src/upgrade/index.ts';
import { memberOf } from '../support/fakes/group-parts.ts';

const actors = (...ids: number[]) => ids.map((id) => actorId(id));

test('a removal that was in progress continues after the migration, and learners stay learners', () => {
  const members = actors(1, 2, 3, 4).map((actor) => memberOf(actor));
  const joint = { voters: actors(1, 2), outgoing: actors(1, 2, 3), learners: actors(4), members };
  const { membership, state } = bootstrapCheckpoint('c'.repeat(32), joint, 'd'.repeat(32));
  assert.deepEqual([membership.voters, membership.outgoing, membership.learners], [[1, 2], [], [4]]);
  assert.deepEqual(
    ClusterMachine.decode(state).state.members,
    members.map((member) => (member.actor === 3 ? { ...member, isLeaving: true } : member)),
  );
});
