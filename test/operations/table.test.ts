import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../src/codecs/index.ts';
import { OPERATIONS, type Operation, operationOfRpc } from '../../src/operations/index.ts';

const ENTRIES = Object.entries<Operation>(OPERATIONS);

const words = (text: string): string[] => text.trim().split(/\s+/).sort();
const namesWhere = (matches: (operation: Operation) => unknown): string[] =>
  ENTRIES.flatMap(([name, operation]) => (matches(operation) ? [name] : [])).sort();

/**
 * Repeats the table on purpose, so that weakening a permission takes a second, visible edit. An operation that is not
 * listed must require `admin` for everything.
 */
const PERMISSIONS = {
  any: 'changePassword createToken listMembers session',
  peer: 'deliver deliverToListeners fetchIndex fetchRecords findLeader forward introduce join relay',
  monitor: 'getActivity getBackupStatus getDiagnostics getDiskUsage getNodeReport getStatus surveyBackup',
  'append, scoped': `append appendToImport cancelScheduled findReceipt listImports openProducer produce publish
    changeRecurring deleteRecurring pauseRecurring repairTags resumeRecurring setRecurring triggerRecurring`,
  read: 'getChannel getReplicaLag getRetentionHold getStream listChannels',
  'read, any group': 'listStreams',
  'read, scoped': `getEvent getProjection getScheduled listDefinitions listNamespaces listProjections listScheduled read
    listImportRanges sampleTags saveSnapshot trace getRecurring listRecurring`,
  'read, scoped, any group': 'listEventJobs listGroups',
  'read, scoped, named group': 'awaitJob getGroup getJob listJobs listParked listWaitingJobs waitForJobs',
  'consume, scoped': 'acquireProjection readChannel updateProjection',
  'consume, scoped, any group': 'getStreamLimits',
  'consume, scoped, named group': 'consume createGroup pull respond settle',
  manage: `addTags deleteImport
    awaitCatalogue awaitStream countVoters createChannel createStream createWebhook deleteChannel deleteStream
    deleteWebhook discardSnapshots findAccountWebhooks getWebhook listWebhookAttempts listWebhooks pauseWebhook
    previewRetention recordDefinitions resumeWebhook rotateWebhookSecret setStream setWebhook testWebhook`,
  'manage, scoped': `cancelScheduledAsManager deleteProjection dropProjectionMissed replayProjectionMissed
    resetProjection setProjectionFilter skipProjectionEvent controlRecurringAsManager`,
  erase: 'erase exportErasures getPurgeProgress getReplicaPurge listErasures',
  'manage, scoped, named group': `cancelJob deleteGroup dropMissed dropParked parkJobs pauseGroup replayMissed
    replayParked resetGroup resumeGroup retryJobs setGroup`,
};

function accessOf({ permission, scoped, group }: Operation): string {
  const groups = group && (group === 'any' ? 'any group' : 'named group');
  return [permission, scoped && 'scoped', groups].filter(Boolean).join(', ');
}

test('every RPC has exactly one entry', () => {
  const paths = Object.values(proto).flatMap((service) =>
    typeof service === 'object' && 'fullName' in service
      ? Object.values(service.methods).map(({ name }) => `/${service.fullName}/${name}`)
      : [],
  );
  assert.deepEqual(ENTRIES.flatMap(([, { rpc }]) => (rpc ? [`/flotilla.v1.${rpc}`] : [])).sort(), paths.sort());
  for (const path of paths) assert.equal(`/flotilla.v1.${operationOfRpc(path)?.rpc}`, path);
});

test('each operation requires the reviewed permission', () => {
  const reviewed = new Map(
    Object.entries(PERMISSIONS).flatMap(([access, names]) => words(names).map((name) => [name, access])),
  );
  for (const [name, operation] of ENTRIES) assert.equal(accessOf(operation), reviewed.get(name) ?? 'admin', name);
  assert.deepEqual(
    [...reviewed.keys()].filter((name) => !(name in OPERATIONS)),
    [],
  );
});

test('every RPC that changes something is audited, except the routine work of clients', () => {
  assert.deepEqual(
    namesWhere(({ rpc, effect, permission, audit }) => rpc && effect !== 'read' && permission !== 'peer' && !audit),
    words(`acquireProjection append appendToImport consume openProducer produce publish saveSnapshot
      session updateProjection`),
  );
});

test('reads are audited only if they copy all data or concern accounts', () => {
  assert.deepEqual(
    namesWhere(({ effect, audit }) => effect === 'read' && audit),
    words('getApiKey getUser listApiKeys listUsers readCatalogue readLog'),
  );
});

test('only operations that run on the leader confirm leadership', () => {
  assert.deepEqual(
    namesWhere(({ confirmsLeadership, runsOn }) => confirmsLeadership && !runsOn.endsWith('-leader')),
    [],
  );
});
