/** What each field of a request may reveal or change. Each value lists field names. */
export interface Decisions {
  /** Names the stream or consumer group for which the call is authorized. */
  readonly target?: string;
  /** Could reach beyond the caller's limits, so the handler applies them. Test it in test/features/auth. */
  readonly checked?: string;
  /** Selects among the results or effects that the caller gets without it. */
  readonly narrows?: string;
  /** Becomes part of something that the call's permission lets the caller create or change. */
  readonly stored?: string;
  /** Reveals at most the ids and append times of hidden events, as docs/operations/access-control.md allows. */
  readonly position?: string;
  /** Changes only how or when the same results are sent. */
  readonly transport?: string;
  /** Affects other callers, as docs/operations/access-control.md warns. */
  readonly shared?: string;
  /** Needs no check, because the call requires its permission for the whole stream or cluster. */
  readonly unrestricted?: string;
}

/** By protobuf message. */
export const MESSAGE_FIELDS: Readonly<Record<string, Decisions>> = {
  // Events
  AppendRequest: {
    target: 'stream',
    checked: 'events packed producer conditions idempotency_key content_digest job',
    narrows: 'versions',
  },
  JobTerms: { checked: 'group unique' },
  ProduceRequest: {
    target: 'stream',
    checked: 'events packed producer conditions idempotency_key content_digest job',
    narrows: 'versions',
    transport: 'request_id',
  },
  PublishRequest: { target: 'stream', checked: 'events packed', narrows: 'versions' },
  EventVersions: { narrows: 'allow_unversioned exemptions', checked: 'kinds' },
  KindVersion: { checked: 'template', stored: 'version compatible_since' },
  NewEvent: {
    checked: 'namespace',
    stored: 'parent_id data type content_type metadata deliver_at_ms delay_ms tags occurred_at',
  },
  'NewEvent.MetadataEntry': { stored: 'key value' },
  ContentDigest: { stored: 'checksum' },
  PackedBody: { checked: 'body', transport: 'count checksum' },
  ProducerStamp: { shared: 'producer_id epoch sequence', position: 'incarnation first_sent_ms_ago born_after' },
  AppendCondition: {
    checked: 'globs any_of subtrees defined_kinds',
    narrows: 'exclude types tags within derived_tags allow_untagged',
    position: 'after erasure_generation retained_from uses_stream_history allow_partial',
    shared: 'turn',
  },
  DerivedTag: { narrows: 'name template version', position: 'checked_counter link_index' },
  DefinedKinds: { narrows: 'checksums params' },
  'DefinedKinds.ParamsEntry': { narrows: 'key value' },
  CommandTurn: { shared: 'command_id duration_ms patience_ms' },
  OpenProducerRequest: { target: 'stream', shared: 'name' },
  FindReceiptRequest: { target: 'stream', checked: 'idempotency_key', position: 'min_counter' },
  ReadRequest: {
    shared: 'needs_history',
    target: 'stream',
    checked: 'glob filter channel non_durable snapshot_key defined_kinds',
    narrows: 'limit last latest fence occurred derived_tags allow_untagged',
    position: 'start_after start_at end_before end_at since_ms until_ms from_now incarnation checkpoints spread',
    transport: 'tail consistency packed backwards rows list_targets',
  },
  OccurrenceRange: { narrows: 'since until' },
  ProjectionFence: { narrows: 'epoch' },
  SpreadRead: { position: 'min_counter' },
  Filter: {
    checked: 'globs ignore_case any_of subtrees templates match_dotted',
    narrows: 'exclude types where tags',
    shared: 'skip_dotted',
  },
  QueryItem: { checked: 'globs subtrees templates', narrows: 'types tags' },
  GetRequest: { target: 'stream', checked: 'id', position: 'incarnation' },
  TraceRequest: { target: 'stream', checked: 'id up', narrows: 'depth limit', position: 'incarnation' },
  ListNamespacesRequest: { target: 'stream', checked: 'glob', narrows: 'after limit', transport: 'local' },
  ListScheduledRequest: { target: 'stream', checked: 'globs after', narrows: 'limit types tags' },
  GetScheduledRequest: { target: 'stream', checked: 'id', position: 'incarnation' },
  CancelScheduledRequest: { target: 'stream', checked: 'id', position: 'incarnation' },
  SetRecurringRequest: {
    target: 'stream',
    checked: 'name event',
    narrows: 'versions',
    stored: 'cron time_zone every_ms',
  },
  ChangeRecurringRequest: {
    target: 'stream',
    checked: 'name event',
    narrows: 'versions',
    stored: 'cron time_zone every_ms',
  },
  ListRecurringRequest: { target: 'stream', narrows: 'limit after' },
  GetRecurringRequest: { target: 'stream', checked: 'name' },
  PauseRecurringRequest: { target: 'stream', checked: 'name' },
  ResumeRecurringRequest: { target: 'stream', checked: 'name' },
  TriggerRecurringRequest: { target: 'stream', checked: 'name' },
  DeleteRecurringRequest: { target: 'stream', checked: 'name' },
  SessionRequest: { checked: 'frames' },
  SessionFrame: { checked: 'method payload', transport: 'call_id kind credit_bytes' },

  // Consumer groups
  CreateGroupRequest: {
    target: 'stream name',
    checked: 'settings grow_filter derived_order_by definitions apply_settings',
    narrows: 'existing_only expects_derived_order',
    stored: 'start provisional default_hold_on_park',
  },
  GroupSettings: {
    checked: 'filter',
    stored: `order ack_timeout_ms max_deliveries backoff_ms backoff_max_ms max_in_flight
      max_in_flight_per_member order_by derived_order rate_limit hold_on_park priorities fairness`,
  },
  GroupPriorities: { stored: 'filters' },
  GroupFairness: { stored: 'by max_in_flight rate_limit' },
  GroupRateLimit: { stored: 'max per_ms' },
  OrderRule: { stored: 'namespace tag' },
  GroupStart: { position: 'after_id end since_ms incarnation' },
  GetGroupRequest: { target: 'stream name' },
  ListGroupsRequest: { target: 'stream', narrows: 'limit after' },
  SetGroupRequest: { target: 'stream name', checked: 'settings', stored: 'drop_unfinished' },
  ResetGroupRequest: { target: 'stream name', stored: 'start drop_unfinished' },
  PauseGroupRequest: { target: 'stream name' },
  ResumeGroupRequest: { target: 'stream name' },
  DeleteGroupRequest: { target: 'stream name', stored: 'drop_unfinished' },
  ConsumeRequest: { checked: 'join settlement', transport: 'credit' },
  JoinWorker: { stored: 'id', checked: 'claims' },
  JoinGroup: {
    target: 'stream group',
    checked: 'follows_changes worker late_worker',
    stored: 'consumer_name',
    position: 'incarnation',
    transport: 'leader_only packed tracks_leases',
  },
  Settlement: { checked: 'append', stored: 'answers', transport: 'request_id cancel_credit wants_claims' },
  Answer: { stored: 'delivery_id done retry park extend more release hold decline handled decline_for postpone_ms' },
  Retry: { stored: 'after_ms error stack' },
  ListJobsRequest: { target: 'stream name', narrows: 'limit' },
  RetryJobsRequest: { target: 'stream name', checked: 'ids' },
  ParkJobsRequest: { target: 'stream name', checked: 'ids' },
  GetJobRequest: { target: 'stream name', checked: 'id' },
  WaitForJobsRequest: {
    target: 'stream name',
    checked: 'waits',
    narrows: 'incarnation abandoned',
    transport: 'leader_only',
  },
  JobWait: { checked: 'id', transport: 'wait_id' },
  CancelJobRequest: { target: 'stream name', checked: 'id', stored: 'metadata' },
  'CancelJobRequest.MetadataEntry': { stored: 'key value' },
  ReplayMissedRequest: { target: 'stream name' },
  DropMissedRequest: { target: 'stream name' },
  WorkerDefinitions: { stored: 'selected others' },
  ListParkedRequest: { target: 'stream group', checked: 'globs', narrows: 'limit after_copy_id after_position' },
  ReplayParkedRequest: { target: 'stream group', checked: 'globs', narrows: 'limit dry_run' },
  DropParkedRequest: { target: 'stream group', checked: 'globs', narrows: 'limit dry_run' },

  // Projections and aggregates
  AcquireProjectionRequest: {
    target: 'stream',
    checked: 'name filter create instance grow_filter',
    stored: 'lease_ms replays',
    position: 'joined_generation allow_partial',
  },
  UpdateProjectionRequest: {
    target: 'stream',
    checked: 'name instance',
    stored: 'commit release failure batch has_started',
    position: 'epoch',
  },
  CheckpointCommit: { stored: 'is_start starts_replay', position: 'expected checkpoint', transport: 'deferrable' },
  FailureReport: { stored: 'message stack is_mismatch ends_run', position: 'event_id through' },
  RunningBatch: { stored: 'events running_ms', position: 'first_id' },
  GetProjectionRequest: { target: 'stream', checked: 'name', position: 'wait_for' },
  ListProjectionsRequest: { target: 'stream' },
  ResetProjectionRequest: {
    target: 'stream',
    checked: 'name filter',
    stored: 'allow_partial grow_filter',
    position: 'start_after uses_stream_history',
  },
  ReplaySupport: { stored: 'definitions order_by' },
  ReplayProjectionMissedRequest: { target: 'stream', checked: 'name' },
  DropProjectionMissedRequest: { target: 'stream', checked: 'name' },
  SkipProjectionEventRequest: { target: 'stream', checked: 'name event_id' },
  SetProjectionFilterRequest: { target: 'stream', checked: 'name filter' },
  DeleteProjectionRequest: { target: 'stream', checked: 'name' },
  SaveSnapshotRequest: {
    target: 'stream',
    checked: 'globs filter snapshot_key',
    stored: 'state',
    position: 'incarnation first_counter last_id snapshot_generation',
  },
  DiscardSnapshotsRequest: { target: 'stream' },

  // Definitions
  ListImportsRequest: { target: 'stream', checked: 'name with_outlook' },
  AppendToImportRequest: {
    target: 'stream',
    checked: 'name events packed',
    narrows: 'expected_revision versions',
    stored: 'revision cursor previous_cursor start_checksum',
    position: 'incarnation',
  },
  ListImportRangesRequest: { target: 'stream', checked: 'name', narrows: 'from_index' },
  DeleteImportRequest: { target: 'stream', unrestricted: 'name' },
  ListDefinitionsRequest: { target: 'stream' },
  SampleTagsRequest: { target: 'stream', position: 'incarnation', checked: 'queries', narrows: 'recorded_only' },
  TagQuery: { checked: 'glob', narrows: 'tag_name after version' },
  RecordDefinitionsRequest: { target: 'stream', unrestricted: 'incarnation definitions' },
  Definition: {
    unrestricted:
      'template version compatible_since type order_by tags schema_hash fingerprints checked_through sample_ids ' +
      'invalid_ids',
  },
  DefinitionTag: { unrestricted: 'name complete_through pending removed derivation revision added_through version' },

  // Channels and webhooks
  CreateChannelRequest: { target: 'stream', unrestricted: 'name filter' },
  GetChannelRequest: { target: 'stream', unrestricted: 'name' },
  ListChannelsRequest: { target: 'stream', narrows: 'limit after' },
  DeleteChannelRequest: { target: 'stream', unrestricted: 'name' },
  CreateWebhookRequest: { target: 'stream', unrestricted: 'name settings start secret send_backlog' },
  WebhookSettings: {
    unrestricted: `url filter order format timeout_ms max_deliveries backoff_ms backoff_max_ms on_undeliverable
      max_redirects max_per_minute headers ids order_by priorities fairness`,
  },
  WebhookHeaders: { unrestricted: 'values' },
  'WebhookHeaders.ValuesEntry': { unrestricted: 'key value' },
  GetWebhookRequest: { target: 'stream', unrestricted: 'name' },
  ListWebhooksRequest: { target: 'stream', narrows: 'limit after' },
  SetWebhookRequest: { target: 'stream', unrestricted: 'name settings drop_unfinished' },
  PauseWebhookRequest: { target: 'stream', unrestricted: 'name' },
  ResumeWebhookRequest: { target: 'stream', unrestricted: 'name' },
  DeleteWebhookRequest: { target: 'stream', unrestricted: 'name drop_unfinished' },
  RotateWebhookSecretRequest: { target: 'stream', unrestricted: 'name secret overlap_ms' },
  TestWebhookRequest: { target: 'stream', unrestricted: 'name' },
  ListWebhookAttemptsRequest: { target: 'stream', unrestricted: 'name', narrows: 'limit' },

  // Streams, erasures and backups
  CreateStreamRequest: { target: 'stream', unrestricted: 'replicas settings' },
  SetStreamRequest: { target: 'stream', unrestricted: 'settings' },
  PreviewRetentionRequest: { target: 'stream', unrestricted: 'settings' },
  StreamSettings: {
    unrestricted: 'max_events max_bytes max_age_ms keep_unfinished history schemas violation_policy writer',
  },
  EventSchema: { unrestricted: 'glob schema' },
  StreamWriter: { unrestricted: 'producer' },
  ListStreamsRequest: { narrows: 'limit after' },
  GetStreamRequest: { target: 'stream' },
  GetStreamLimitsRequest: { target: 'stream' },
  DeleteStreamRequest: { target: 'stream' },
  EraseRequest: {
    target: 'stream',
    unrestricted: 'ids filter reason dry_run',
    narrows: 'max_events allow_untagged checked_templates',
    position: 'incarnation',
  },
  RecordBackupRequest: { target: 'stream', unrestricted: 'incarnation last_index last_counter' },
  AddTagsRequest: { target: 'stream', unrestricted: 'events', position: 'incarnation' },
  TagAddition: { unrestricted: 'id tags' },
  RepairTagsRequest: { target: 'stream', position: 'incarnation', checked: 'events tag', shared: 'delay_ms' },
  TagRepair: { checked: 'id', stored: 'tags mark' },
  ListErasuresRequest: { target: 'stream', narrows: 'before' },
  GetPurgeProgressRequest: { target: 'stream', position: 'incarnation' },
  ExportErasuresRequest: { target: 'stream', narrows: 'from', position: 'incarnation' },
  ReadLogRequest: { target: 'stream', position: 'after incarnation' },
  LogPosition: { unrestricted: 'index term checksum' },
  RestoreLogRequest: { unrestricted: 'start checkpoint records end' },
  RestoreStart: { unrestricted: 'stream replicas checkpoint_bytes' },
  RecordList: { unrestricted: 'records' },

  // Cluster
  GetStatusRequest: { checked: 'local_only' },
  GetDiagnosticsRequest: { unrestricted: 'stalled_after_ms' },
  GetNodeReportRequest: { unrestricted: 'stalled_after_ms' },
  FormClusterRequest: { unrestricted: 'without_addresses' },
  RemoveMemberRequest: { unrestricted: 'actor_id' },
  TransferLeadershipRequest: { unrestricted: 'actor_id' },
  DrainMemberRequest: { unrestricted: 'actor_id end' },
  BalanceStreamsRequest: { unrestricted: 'dry_run' },

  // Access
  CreateTokenRequest: { checked: 'user password permissions lifetime_ms' },
  Permission: { checked: 'actions streams namespaces groups' },
  ChangePasswordRequest: { checked: 'user password', stored: 'new_password' },
  CreateApiKeyRequest: { unrestricted: 'name permissions rate_limits' },
  ListApiKeysRequest: { narrows: 'limit after' },
  GetApiKeyRequest: { unrestricted: 'name' },
  SetApiKeyRequest: { unrestricted: 'name permissions rate_limits reset_rate_limits' },
  RotateApiKeyRequest: { unrestricted: 'name overlap_ms' },
  RevokeApiKeyRequest: { unrestricted: 'name keep_webhooks' },
  CreateUserRequest: { unrestricted: 'name password permissions rate_limits' },
  ListUsersRequest: { narrows: 'limit after' },
  GetUserRequest: { unrestricted: 'name' },
  SetPasswordRequest: { unrestricted: 'name password' },
  DeleteUserRequest: { unrestricted: 'name keep_webhooks' },
};

/** By the route's `call`. Lists only the parameters for which that gRPC call has no field of the same name. */
export const HTTP_FIELDS: Readonly<Record<string, Decisions>> = {
  'EventService/Append': {
    checked: 'Append-Condition source subject glob subtree',
    stored: `dataBase64 deliverAt durable specversion id time datacontenttype dataschema flotillatags
      flotillaversion flotillametadata`,
    position: 'history',
    transport: 'atomic',
  },
  'EventService/Read': {
    checked: 'total',
    narrows: 'type tag occurredSince occurredUntil',
    position: 'onGap Last-Event-ID',
  },
  'EventService/Socket': {
    target: 'stream group',
    checked:
      'credential glob ignoreCase anyOf globs subtrees templates channel events conditions idempotencyKey subtree',
    narrows: 'exclude type types tag tags where last latest limit occurredSince occurredUntil',
    stored: 'consumerName acknowledge retry postpone deliveryId afterMs error stack park reason release extend',
    position:
      'after startAfter incarnation endBefore endAt since until fromNow onGap checkpoints history erasureGeneration',
    transport: 'op id ref credit count stop backwards consistency',
  },
  'NamespaceService/ListNamespaces': { checked: 'prefix', narrows: 'countLimit', transport: 'consistency' },
  'StreamService/CreateStream': { target: 'name', unrestricted: 'deadLetters' },
  'StreamService/SetStream': { unrestricted: 'deadLetters' },
  'StreamService/PreviewRetention': { unrestricted: 'deadLetters' },
  'ErasureService/Erase': { unrestricted: 'accept' },
  'GroupService/CreateGroup': { position: 'startAfter since fromNow' },
  'GroupService/ResetGroup': { position: 'startAfter since fromNow' },
  'GroupService/WaitForJobs': { transport: 'waitMs' },
  'GroupService/Consume': {
    checked: 'glob subtree',
    stored: 'acknowledge reason postpone',
    narrows: 'limit',
    position: 'history',
    transport: 'waitMs',
  },
  'GroupService/ListParked': { target: 'name', checked: 'glob', narrows: 'after' },
  'GroupService/ReplayParked': { target: 'name', checked: 'glob', narrows: 'copyId' },
  'GroupService/DropParked': { target: 'name', checked: 'glob', narrows: 'copyId' },
  'GroupService/RetryJobs': { checked: 'id' },
  'GroupService/ParkJobs': { checked: 'id' },
  'WebhookService/CreateWebhook': { unrestricted: 'uniqueIds', position: 'startAfter since fromNow' },
  'WebhookService/SetWebhook': { unrestricted: 'uniqueIds' },
  'ProjectionService/ListProjections': { narrows: 'limit after' },
  'ProjectionService/ResetProjection': { stored: 'history' },
  'RecurringService/SetRecurring': { checked: 'keepOwner', stored: 'dataBase64' },
  'ScheduleService/ListScheduled': { checked: 'glob', narrows: 'type tag' },
  'AccessService/RevokeApiKey': { unrestricted: 'pauseWebhooks' },
  'AccessService/DeleteUser': { unrestricted: 'pauseWebhooks' },
};
