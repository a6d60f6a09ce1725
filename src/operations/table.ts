/**
 * Every operation, on one line each: its effect, who may call it, its gRPC method, its relay name and its traits.
 * `Operation` explains these fields.
 *
 *     pauseGroup: idempotent(MANAGE_GROUP, 'GroupService/PauseGroup', 'groups.pause'),
 *
 * This entry has no traits, so it runs on the stream's leader, which first confirms its leadership. It is audited, as
 * is every RPC with which a client changes something.
 */

import { idempotent, read, write } from './entry.ts';
import { STREAM_LIMITS } from './features.ts';
import type { Operation } from './operation.ts';

// Who may call an operation.
const ANY = { permission: 'any' } as const;
const PEER = { permission: 'peer' } as const;

// The caller's permission must cover every namespace.
const MONITOR = { permission: 'monitor' } as const;
const READ = { permission: 'read' } as const;
const MANAGE = { permission: 'manage' } as const;
const ERASE = { permission: 'erase' } as const;
const ADMIN = { permission: 'admin' } as const;

// The permission may be limited to some namespaces, and the handler applies that scope.
const APPEND_SCOPED = { permission: 'append', scoped: true } as const;
const READ_SCOPED = { permission: 'read', scoped: true } as const;
const CONSUME_SCOPED = { permission: 'consume', scoped: true } as const;
const MANAGE_SCOPED = { permission: 'manage', scoped: true } as const;

// It may also be limited to the consumer group in the request's `name`, or in the field that a `group` trait names.
const READ_GROUP = { ...READ_SCOPED, group: 'name' } as const;
const CONSUME_GROUP = { ...CONSUME_SCOPED, group: 'name' } as const;
const MANAGE_GROUP = { ...MANAGE_SCOPED, group: 'name' } as const;

const NO_RPC = undefined;
const NO_RELAY = undefined;

// Traits. The first four say where an operation runs, if not on the stream's leader.
const CLUSTER = { runsOn: 'cluster-leader' } as const;
const REPLICA = { runsOn: 'replica' } as const;
const NODE = { runsOn: 'node' } as const;
const LOCAL = { runsOn: 'local' } as const;

/** The leader runs the handler without first confirming its role with a majority. */
const UNCONFIRMED = { confirmsLeadership: false } as const;
const AUDITED = { audit: true } as const;
/** The everyday work of clients, which would flood the audit log. Only rejected callers are recorded. */
const ROUTINE = { audit: false } as const;
/** Routine work that is also too frequent for the round trip of a confirmation. */
const DATA_PATH = { ...UNCONFIRMED, ...ROUTINE } as const;
const GROWS = { growsWithHistory: true } as const;
const BEFORE_BASELINE = { precedesBaseline: true } as const;

export const OPERATIONS = {
  // Events
  append: write(APPEND_SCOPED, 'EventService/Append', 'events.append', DATA_PATH),
  produce: write(APPEND_SCOPED, 'EventService/Produce', 'events.produce', DATA_PATH),
  publish: write(APPEND_SCOPED, 'EventService/Publish', 'events.publish', DATA_PATH),
  deliverToListeners: write(PEER, NO_RPC, 'events.hand', NODE),
  openProducer: idempotent(APPEND_SCOPED, 'EventService/OpenProducer', 'events.openProducer', DATA_PATH),
  read: read(READ_SCOPED, 'EventService/Read', 'events.read', REPLICA),
  /** A `read` whose request names a channel. */
  readChannel: read(CONSUME_SCOPED, NO_RPC, NO_RELAY, REPLICA),
  findReceipt: read(APPEND_SCOPED, 'EventService/FindReceipt', 'events.findReceipt', REPLICA),
  getEvent: read(READ_SCOPED, 'EventService/Get', 'events.get', REPLICA),
  trace: read(READ_SCOPED, 'TraceService/Trace', 'traces.trace', REPLICA),
  listNamespaces: read(READ_SCOPED, 'NamespaceService/ListNamespaces', 'streams.namespaces', REPLICA),
  recordUsage: idempotent(ADMIN, NO_RPC, 'events.recordUsage', UNCONFIRMED),
  writeStatusEvents: write(ADMIN, NO_RPC, 'status.write', UNCONFIRMED),
  /** The calls inside a session are authorized individually. */
  session: write(ANY, 'SessionService/Session', NO_RELAY, LOCAL, ROUTINE),

  // Scheduled events
  listScheduled: read(READ_SCOPED, 'ScheduleService/ListScheduled', 'schedule.list'),
  getScheduled: read(READ_SCOPED, 'ScheduleService/GetScheduled', 'schedule.show'),
  cancelScheduled: write(APPEND_SCOPED, 'ScheduleService/CancelScheduled', 'schedule.cancel'),
  /** `CancelScheduled` also accepts this permission. */
  cancelScheduledAsManager: write(MANAGE_SCOPED, NO_RPC, 'schedule.cancelManaged'),

  // Recurring schedules
  setRecurring: idempotent(APPEND_SCOPED, 'RecurringService/SetRecurring', 'recurring.set'),
  /** The handler also requires `manage`. */
  changeRecurring: idempotent(APPEND_SCOPED, 'RecurringService/ChangeRecurring', 'recurring.change'),
  getRecurring: read(READ_SCOPED, 'RecurringService/GetRecurring', 'recurring.get'),
  listRecurring: read(READ_SCOPED, 'RecurringService/ListRecurring', 'recurring.list'),
  pauseRecurring: idempotent(APPEND_SCOPED, 'RecurringService/PauseRecurring', 'recurring.pause'),
  resumeRecurring: idempotent(APPEND_SCOPED, 'RecurringService/ResumeRecurring', 'recurring.resume'),
  triggerRecurring: write(APPEND_SCOPED, 'RecurringService/TriggerRecurring', 'recurring.trigger'),
  deleteRecurring: write(APPEND_SCOPED, 'RecurringService/DeleteRecurring', 'recurring.delete'),
  /** Pausing, resuming and deleting also accept this permission. */
  controlRecurringAsManager: write(MANAGE_SCOPED, NO_RPC, 'recurring.control'),

  // Consumer groups
  createGroup: idempotent(CONSUME_GROUP, 'GroupService/CreateGroup', 'groups.create'),
  getGroup: read(READ_GROUP, 'GroupService/GetGroup', 'groups.show'),
  listGroups: read(READ_SCOPED, 'GroupService/ListGroups', 'groups.list', { group: 'any' }),
  setGroup: idempotent(MANAGE_GROUP, 'GroupService/SetGroup', 'groups.change'),
  /** Not idempotent: a second reset repeats the events handled since the first, or skips those appended since. */
  resetGroup: write(MANAGE_GROUP, 'GroupService/ResetGroup', 'groups.reset'),
  pauseGroup: idempotent(MANAGE_GROUP, 'GroupService/PauseGroup', 'groups.pause'),
  resumeGroup: idempotent(MANAGE_GROUP, 'GroupService/ResumeGroup', 'groups.resume'),
  deleteGroup: write(MANAGE_GROUP, 'GroupService/DeleteGroup', 'groups.delete'),
  consume: write(CONSUME_GROUP, 'GroupService/Consume', 'groups.join', DATA_PATH, { group: 'group' }),
  pull: write(CONSUME_GROUP, NO_RPC, 'groups.pull'),
  settle: write(CONSUME_GROUP, NO_RPC, 'groups.settle'),
  respond: write(CONSUME_GROUP, NO_RPC, 'groups.respond'),
  listJobs: read(READ_GROUP, 'GroupService/ListJobs', 'groups.jobs'),
  getJob: read(READ_GROUP, 'GroupService/GetJob', 'groups.job'),
  waitForJobs: read(READ_GROUP, 'GroupService/WaitForJobs', 'groups.waitForJobs', UNCONFIRMED),
  awaitJob: read(READ_GROUP, NO_RPC, 'groups.awaitJob'),
  listWaitingJobs: read(READ_GROUP, NO_RPC, 'groups.waitingJobs'),
  listEventJobs: read(READ_SCOPED, NO_RPC, 'groups.eventJobs', { group: 'any' }),
  cancelJob: idempotent(MANAGE_GROUP, 'GroupService/CancelJob', 'groups.cancelJob'),
  retryJobs: write(MANAGE_GROUP, 'GroupService/RetryJobs', 'groups.retryJobs'),
  replayMissed: write(MANAGE_GROUP, 'GroupService/ReplayMissed', 'groups.replayMissed'),
  dropMissed: write(MANAGE_GROUP, 'GroupService/DropMissed', 'groups.dropMissed'),
  parkJobs: write(MANAGE_GROUP, 'GroupService/ParkJobs', 'groups.parkJobs'),
  listParked: read(READ_GROUP, 'GroupService/ListParked', 'groups.parked', REPLICA, { group: 'group' }),
  replayParked: write(MANAGE_GROUP, 'GroupService/ReplayParked', 'groups.replay', UNCONFIRMED, { group: 'group' }),
  dropParked: write(MANAGE_GROUP, 'GroupService/DropParked', 'groups.drop', UNCONFIRMED, { group: 'group' }),

  // Imports
  listImports: read(APPEND_SCOPED, 'ImportService/ListImports', 'imports.list'),
  appendToImport: idempotent(APPEND_SCOPED, 'ImportService/AppendToImport', 'imports.append', DATA_PATH),
  listImportRanges: read(READ_SCOPED, 'ImportService/ListImportRanges', 'imports.ranges'),
  deleteImport: write(MANAGE, 'ImportService/DeleteImport', 'imports.delete'),

  // Event definitions
  listDefinitions: read(READ_SCOPED, 'DefinitionService/ListDefinitions', 'definitions.list', REPLICA),
  sampleTags: read(READ_SCOPED, 'DefinitionService/SampleTags', 'definitions.sampleTags', REPLICA),
  recordDefinitions: idempotent(MANAGE, 'DefinitionService/RecordDefinitions', 'definitions.record'),

  // Channels
  createChannel: idempotent(MANAGE, 'ChannelService/CreateChannel', 'channels.create', UNCONFIRMED),
  getChannel: read(READ, 'ChannelService/GetChannel', 'channels.show', REPLICA),
  listChannels: read(READ, 'ChannelService/ListChannels', 'channels.list', REPLICA),
  deleteChannel: write(MANAGE, 'ChannelService/DeleteChannel', 'channels.delete', UNCONFIRMED),

  // Webhooks
  createWebhook: write(MANAGE, 'WebhookService/CreateWebhook', 'webhooks.create'),
  getWebhook: read(MANAGE, 'WebhookService/GetWebhook', 'webhooks.show'),
  listWebhooks: read(MANAGE, 'WebhookService/ListWebhooks', 'webhooks.list'),
  setWebhook: idempotent(MANAGE, 'WebhookService/SetWebhook', 'webhooks.change'),
  pauseWebhook: idempotent(MANAGE, 'WebhookService/PauseWebhook', 'webhooks.pause'),
  resumeWebhook: idempotent(MANAGE, 'WebhookService/ResumeWebhook', 'webhooks.resume'),
  deleteWebhook: write(MANAGE, 'WebhookService/DeleteWebhook', 'webhooks.delete'),
  rotateWebhookSecret: write(MANAGE, 'WebhookService/RotateWebhookSecret', 'webhooks.rotateSecret'),
  testWebhook: write(MANAGE, 'WebhookService/TestWebhook', 'webhooks.test'),
  listWebhookAttempts: read(MANAGE, 'WebhookService/ListWebhookAttempts', 'webhooks.attempts'),
  findAccountWebhooks: idempotent(MANAGE, NO_RPC, 'webhooks.ofAccount'),

  // Projections and aggregates
  acquireProjection: idempotent(CONSUME_SCOPED, 'ProjectionService/AcquireProjection', 'projections.acquire', ROUTINE),
  /** The handler confirms the leadership, unless a commit does. */
  updateProjection: idempotent(CONSUME_SCOPED, 'ProjectionService/UpdateProjection', 'projections.update', DATA_PATH),
  getProjection: read(READ_SCOPED, 'ProjectionService/GetProjection', 'projections.show'),
  listProjections: read(READ_SCOPED, 'ProjectionService/ListProjections', 'projections.list'),
  resetProjection: write(MANAGE_SCOPED, 'ProjectionService/ResetProjection', 'projections.reset'),
  skipProjectionEvent: write(MANAGE_SCOPED, 'ProjectionService/SkipProjectionEvent', 'projections.skip'),
  setProjectionFilter: idempotent(MANAGE_SCOPED, 'ProjectionService/SetProjectionFilter', 'projections.setFilter'),
  replayProjectionMissed: write(MANAGE_SCOPED, 'ProjectionService/ReplayProjectionMissed', 'projections.replayMissed'),
  dropProjectionMissed: write(MANAGE_SCOPED, 'ProjectionService/DropProjectionMissed', 'projections.dropMissed'),
  deleteProjection: write(MANAGE_SCOPED, 'ProjectionService/DeleteProjection', 'projections.delete'),
  /** The handler also requires `append` for the snapshot's globs. */
  saveSnapshot: write(READ_SCOPED, 'AggregateService/SaveSnapshot', 'aggregates.saveSnapshot', DATA_PATH),
  discardSnapshots: idempotent(MANAGE, 'AggregateService/DiscardSnapshots', 'aggregates.discardSnapshots', UNCONFIRMED),

  // Added tags
  addTags: idempotent(MANAGE, 'TagService/AddTags', 'tags.add', UNCONFIRMED),
  /** The handler also requires `read`. */
  repairTags: idempotent(APPEND_SCOPED, 'TagService/RepairTags', 'tags.repair', UNCONFIRMED),

  // Erasure
  erase: write(ERASE, 'ErasureService/Erase', 'erasures.erase', UNCONFIRMED),
  listErasures: read(ERASE, 'ErasureService/ListErasures', 'erasures.list'),
  exportErasures: read(ERASE, 'ErasureService/ExportErasures', 'erasures.export'),
  /** The leader only names the replicas. The receiving node then asks each of them. */
  getPurgeProgress: read(ERASE, 'ErasureService/GetPurgeProgress', 'erasures.replicas'),
  getReplicaPurge: read(ERASE, NO_RPC, 'erasures.progress', NODE),

  // Streams
  createStream: write(MANAGE, 'StreamService/CreateStream', 'streams.create', CLUSTER, UNCONFIRMED),
  listStreams: read(READ, 'StreamService/ListStreams', NO_RELAY, LOCAL, { group: 'any' }),
  getStream: read(READ, 'StreamService/GetStream', 'streams.show', REPLICA),
  getStreamLimits: read(CONSUME_SCOPED, 'StreamService/GetStreamLimits', 'streams.limits', REPLICA, {
    group: 'any',
    requires: [STREAM_LIMITS],
  }),
  setStream: write(MANAGE, 'StreamService/SetStream', 'streams.change', UNCONFIRMED),
  previewRetention: read(MANAGE, 'StreamService/PreviewRetention', 'streams.previewRetention'),
  deleteStream: write(MANAGE, 'StreamService/DeleteStream', 'streams.delete', CLUSTER, UNCONFIRMED, BEFORE_BASELINE),
  findLeader: read(PEER, NO_RPC, 'streams.leader', NODE),
  getReplicaLag: read(READ, NO_RPC, 'streams.replicas', UNCONFIRMED),
  getRetentionHold: read(READ, NO_RPC, 'streams.retentionHold', UNCONFIRMED),
  countVoters: read(MANAGE, NO_RPC, 'streams.countVoters', BEFORE_BASELINE),
  awaitStream: read(MANAGE, NO_RPC, 'streams.takesEvents', NODE),
  awaitCatalogue: read(MANAGE, NO_RPC, 'streams.catchUp', NODE),

  // Backups
  readLog: read(ADMIN, 'BackupService/ReadLog', 'backups.readLog', REPLICA, AUDITED, GROWS),
  readCatalogue: read(ADMIN, 'BackupService/ReadCatalogue', NO_RELAY, LOCAL, AUDITED),
  recordBackup: idempotent(ADMIN, 'BackupService/RecordBackup', 'backups.record', CLUSTER, UNCONFIRMED),
  getBackupStatus: read(MONITOR, 'BackupService/GetBackupStatus', NO_RELAY, LOCAL),
  surveyBackup: read(MONITOR, NO_RPC, 'backups.survey', NODE),
  readReplicaLog: read(ADMIN, NO_RPC, 'backups.readReplica', NODE, GROWS),
  recordUpload: idempotent(ADMIN, NO_RPC, 'backups.uploaded', CLUSTER, UNCONFIRMED),
  eraseExpired: write(ADMIN, NO_RPC, 'backups.eraseExpired', NODE),
  restoreLog: write(ADMIN, 'BackupService/RestoreLog', NO_RELAY, LOCAL),
  endRestore: write(ADMIN, NO_RPC, 'streams.endRestore', CLUSTER, UNCONFIRMED),

  // Cluster
  listMembers: read(ANY, 'ClusterService/ListMembers', NO_RELAY, LOCAL),
  getStatus: read(MONITOR, 'ClusterService/GetStatus', NO_RELAY, LOCAL),
  formCluster: write(ADMIN, 'ClusterService/FormCluster', NO_RELAY, LOCAL),
  /** A follower rejects `removeMember` and `transferLeadership` with a leader hint instead of forwarding them. */
  removeMember: write(ADMIN, 'ClusterService/RemoveMember', NO_RELAY, LOCAL),
  transferLeadership: write(ADMIN, 'ClusterService/TransferLeadership', NO_RELAY, LOCAL),
  drainMember: write(ADMIN, 'ClusterService/DrainMember', 'members.setDrained', CLUSTER, UNCONFIRMED, BEFORE_BASELINE),
  balanceStreams: write(ADMIN, 'ClusterService/BalanceStreams', 'cluster.balance', CLUSTER),
  awaitDrain: read(ADMIN, NO_RPC, 'members.handedOver', NODE),
  checkRemoval: read(ADMIN, NO_RPC, 'members.hasLetGo', NODE),
  checkDisk: read(ADMIN, NO_RPC, 'members.checkDisk', NODE),
  getActivity: read(MONITOR, NO_RPC, 'members.activity', NODE),
  getDiskUsage: read(MONITOR, NO_RPC, 'members.diskUsage', NODE),
  getDiagnostics: read(MONITOR, 'DiagnosticsService/GetDiagnostics', NO_RELAY, LOCAL),
  getNodeReport: read(MONITOR, 'DiagnosticsService/GetNodeReport', NO_RELAY, LOCAL),

  // Access
  createApiKey: write(ADMIN, 'AccessService/CreateApiKey', 'access.createApiKey', CLUSTER),
  listApiKeys: read(ADMIN, 'AccessService/ListApiKeys', NO_RELAY, LOCAL, AUDITED),
  getApiKey: read(ADMIN, 'AccessService/GetApiKey', NO_RELAY, LOCAL, AUDITED),
  setApiKey: write(ADMIN, 'AccessService/SetApiKey', 'access.setApiKey', CLUSTER),
  rotateApiKey: write(ADMIN, 'AccessService/RotateApiKey', 'access.rotateApiKey', CLUSTER, BEFORE_BASELINE),
  revokeApiKey: write(ADMIN, 'AccessService/RevokeApiKey', 'access.revokeApiKey', CLUSTER, BEFORE_BASELINE),
  createUser: write(ADMIN, 'AccessService/CreateUser', 'access.createUser', CLUSTER),
  listUsers: read(ADMIN, 'AccessService/ListUsers', NO_RELAY, LOCAL, AUDITED),
  getUser: read(ADMIN, 'AccessService/GetUser', NO_RELAY, LOCAL, AUDITED),
  setPassword: write(ADMIN, 'AccessService/SetPassword', 'access.setPassword', CLUSTER, BEFORE_BASELINE),
  deleteUser: write(ADMIN, 'AccessService/DeleteUser', 'access.deleteUser', CLUSTER, BEFORE_BASELINE),
  /** `changePassword` and `createToken` also accept a user's password instead of a credential. */
  changePassword: write(ANY, 'AccessService/ChangePassword', NO_RELAY, LOCAL),
  createToken: idempotent(ANY, 'AccessService/CreateToken', NO_RELAY, LOCAL),

  // Peers
  introduce: read(PEER, 'PeerService/Introduce', NO_RELAY, LOCAL),
  join: write(PEER, 'PeerService/Join', NO_RELAY, LOCAL),
  deliver: write(PEER, 'PeerService/Deliver', NO_RELAY, LOCAL),
  forward: write(PEER, 'PeerService/Forward', NO_RELAY, LOCAL),
  relay: write(PEER, 'PeerService/Relay', NO_RELAY, LOCAL),
  fetchIndex: read(PEER, 'PeerService/FetchIndex', NO_RELAY, LOCAL),
  fetchRecords: read(PEER, 'PeerService/FetchRecords', NO_RELAY, LOCAL),
} as const satisfies Record<string, Operation>;

const BY_RPC = new Map(Object.values<Operation>(OPERATIONS).map((operation) => [operation.rpc, operation]));

/** Finds an operation by `Service/Method`, with or without the package that precedes it in a gRPC path. */
export function operationOfRpc(path: string): Operation | undefined {
  return BY_RPC.get(path.slice(path.lastIndexOf('.') + 1));
}
