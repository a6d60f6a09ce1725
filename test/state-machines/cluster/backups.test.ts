import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterMachine, clusterCommand, hasBackup } from '../../../src/state-machines/cluster/index.ts';

function founded() {
  const machine = ClusterMachine.initial();
  const apply = (kind, content) =>
    machine.apply({ index: machine.appliedIndex + 1, ...clusterCommand(kind, 1, content) });
  const found = (clusterId) => apply('cluster', { clusterId, members: [], streams: [{ group: 1 }, { group: 2 }] });
  const upload = (group, url = 's3://a', branch = '') => {
    apply('backup', { kind: 'uploaded', url, branch, uploaded: { [group]: { index: 5 } } });
    return Object.keys(machine.backups.uploaded).join();
  };
  found('one');
  return { machine, apply, found, upload };
}

test('backup positions survive a restart, leave the state alone, and end with the cluster id', () => {
  const { machine, found, upload } = founded();
  const { state } = machine;
  assert.ok(!Buffer.from(machine.encode()).includes('backups'));
  upload(1);
  assert.equal(machine.state, state);
  const restarted = ClusterMachine.decode(machine.encode());
  assert.deepEqual([restarted.state, restarted.backups.uploaded], [state, { 1: { index: 5 } }]);
  found('two');
  assert.equal(hasBackup(machine.backups), false);
});

test('positions count only for existing streams, the latest URL and the current branch', () => {
  const { apply, upload } = founded();
  assert.deepEqual([upload(1), upload(2), upload(3), upload(2, 's3://b')], ['1', '1,2', '1,2', '2']);
  for (const to of ['first', 'late']) apply('backup', { kind: 'branched', from: '', to });
  assert.deepEqual(
    ['', 'late', 'first'].map((branch) => upload(1, 's3://b', branch)),
    ['', '', '1'],
  );
});
