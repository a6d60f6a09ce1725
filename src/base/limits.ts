import { ACCESS_LIMITS } from './access-limits.js';
import { CLIENT_LIMITS } from './client-limits.js';
import { CONSUMER_LIMITS } from './consumer-limits.js';
import { HTTP_LIMITS } from './http-limits.js';
import { INDEX_LIMITS } from './index-limits.js';
import { PROJECTION_LIMITS } from './projection-limits.js';
import { SCHEDULE_LIMITS } from './schedule-limits.js';
import { THREAD_LIMITS } from './thread-limits.js';
import { TIME_LIMITS } from './time-limits.js';
import { WEBHOOK_LIMITS } from './webhook-limits.js';

const KiB = 1024;
const MiB = 1024 * KiB;

/**
 * Every bound of the system, in one place. Sizes are bytes unless the name ends in another unit. What an operator may
 * change is an option whose default stands here.
 */
export const LIMITS = {
  // Events
  namespaceBytes: 1024,
  globBytes: 1024,
  /** Terms of one filter, and all of them together. */
  filterTerms: 32,
  filterBytes: 8 * KiB,
  /** Paths that a namespace is below, by which it is found. */
  indexedPaths: 16,
  /** Conditions of one append, and patterns of each. */
  appendConditions: 16,
  conditionGlobs: 16,
  /** An append is looked at again where the log, or what the stream asks for, has changed: so often in all. */
  appendTries: 32,
  /** type, contentType and metadata of one event, together. */
  attributeBytes: 8 * KiB,
  /** Default of --max-event-bytes: data of one event. */
  eventDataBytes: 1 * MiB,
  /** Upper end of what --max-event-bytes may be set to. */
  eventDataBytesMax: 16 * MiB,
  streamNameLength: 50,
  /** Streams of a cluster … */
  streams: 10_000,
  /** … and replicas of each: so many may be asked for, and so many it has where nobody asks. */
  streamReplicas: 7,
  streamReplicasDefault: 3,
  /** So many streams at a time does one node, as their leader, copy to new replicas. */
  streamsCopied: 2,
  producerNameLength: 50,
  groupNameLength: 50,
  channelNameLength: 50,
  /** Counters stay below 2^53, so that they are exact numbers. */
  counterMax: Number.MAX_SAFE_INTEGER,
  actorIdMax: 65535,

  // Batches and messages
  eventsPerBatch: 65536,
  /** Pairs of metadata of all events of a batch together: what is made of each takes many times its bytes. */
  metadataPairsPerBatch: 262_144,
  /** Fields of one request, nested ones included: what is made of each takes many times its bytes … */
  requestFields: 65_536,
  /** … and of one that has events; more than the largest batch of the fullest events has. */
  batchRequestFields: 2_097_152,
  /** A batch with more fields, or more bytes of a body, goes through a thread of its own: it would hold up the rest. */
  inlineRequestFields: 8192,
  inlineBodyBytes: 512 * KiB,
  /** An allowance for the framing around a message. */
  messageSlackBytes: 4 * KiB,
  /** An encoded batch on its way in: the client closes a batch that waits at this size. */
  clientBatchBytes: 256 * KiB,
  /** One log entry collects waiting batches up to this size; a larger single batch has an entry of its own. */
  entryBytes: 1 * MiB,
  /** What headers and columns may take in a message beside its event data. */
  messageOverheadBytes: 4 * MiB,
  /** A compressed batch after decompression. It leaves room to send the plain batch in one message. */
  decompressedBodyBytes: 19 * MiB,
  /** One append message between nodes carries records up to this size (or one larger record). */
  appendMessageBytes: 1 * MiB,

  // Producers: these four are part of a stream's replicated state, so another value needs another version of it.
  /** A stream remembers so many; beyond it the one silent longest is forgotten, one without a name first … */
  producers: 65_536,
  /** … or one that has been silent for so long, by log time. */
  producerIdleMs: 7 * 24 * 60 * 60 * 1000,
  /** … of which one record brings at most so much, however far log time leaps. */
  producerIdleStepMs: 60 * 60 * 1000,
  /** The last batches of each are remembered; a producer may not have more than these under way. */
  producerBatches: 16,
  /** Times gone by of which a node remembers how far the log reached, at least so far apart: see LogPositions. */
  logPositions: 64,
  logPositionMs: 100,

  /** Places of a stream's log where its time was set back that are remembered; part of its replicated state, too. */
  logTimeCorrections: 32,

  /** Consumer groups of a stream. */
  consumerGroups: 1024,
  /** Channels of a stream: filters, all of which stand in each checkpoint. */
  channels: 256,
  /** Schemas of a stream, the text of each, and that of all together: they stand in each checkpoint. */
  eventSchemas: 64,
  eventSchemaBytes: 64 * KiB,
  eventSchemasBytes: 256 * KiB,
  /** Subschemas and constraints of a schema. Compiling them blocks the event loop. */
  schemaKeywords: 1000,
  /** Levels of objects and arrays in a new schema. Compiling and serializing it are recursive. */
  schemaNesting: 1000,
  /** Characters of all patterns of a schema, what they repeat written out: to compile them does, too. */
  patternSteps: 3000,
  /** What each pattern remembers of the texts that it was held against. */
  patternStateBytes: 64 * KiB,
  /** Data of an event that has a schema: nothing can interrupt JSON.parse … */
  schemaDataBytes: 256 * KiB,
  /** … nor can validation, which is limited to this many steps … */
  schemaSteps: 4_000_000,
  /** … and so many values within each other. */
  schemaDepth: 200,
  /** Nested references while validating one event. */
  schemaCallDepth: 800,
  /** Dead letters of one batch: each is longer than the event that was sent, and all have to fit into a message. */
  deadLettersPerBatch: 256,
  /** Batches of a stream that wait until their events were held against schemas, or the filters of who listens. */
  uncheckedBytes: 64 * MiB,
  /** Events that are not stored: so many go in one call, or one larger event … */
  publishedBytes: 1 * MiB,
  /** … so many wait for those who listen at a node, and for each other node: the oldest give way. */
  unheardBytes: 8 * MiB,
  /** Events of a group that its members hold, or that wait for one: so many, and so many bytes of them. */
  groupEvents: 65_536,
  groupBytes: 16 * MiB,
  /** A group reads no further while so many could be delivered: what waits for long is costly to the collector. */
  groupReadyEvents: 2000,
  /** What all groups of a node hold so; one that has nothing yet reads on until it is twice as much. */
  groupsBytes: 32 * MiB,
  /** What one member may hold. */
  groupMemberEvents: 1000,
  /**
   * Calls that a node has passed on to others: so many that last, which are reads, producers and members of groups, and
   * as many that have one answer …
   */
  relayedCalls: 256,
  /** … and batches in calls that last, as far as the connections have not taken them. */
  relayedBytes: 32 * MiB,
  /** Runs of a group's parked events that were replayed or dropped, with others between them. */
  unparkedRanges: 8192,

  // What may wait
  /** Log entries appended but not yet fsynced here; beyond it proposals are refused. */
  unpersistedBytes: 32 * MiB,
  /** Batches that wait for their commit, per group. */
  pendingProposals: 65536,
  pendingProposalBytes: 64 * MiB,
  /** Appends on their way to one follower, unacknowledged. */
  replicationWindowBytes: 16 * MiB,
  replicationWindowMessages: 256,
  /** The range of the limit on appends in progress on a node, over all streams. */
  appendWindowBytes: 64 * MiB,
  appendWindowBytesMin: 1 * MiB,
  pendingReadIndexes: 65536,
  /** Batches of one produce stream that were taken in and not yet answered. */
  produceStreamInFlight: 1024,
  produceStreamInFlightBytes: 8 * MiB,
  /** Reads, lists of namespaces and backups that are open at once on one node. */
  openReads: 8192,
  /** What may wait for the next turn of readers' work, or for their memory … */
  waitingReaders: 65536,
  /** … and how long for memory, before it is refused. */
  readWaitMs: 10_000,
  /** Log records that a node holds for its readers while it goes through them. */
  readRecordsBytes: 48 * MiB,
  /** What one read takes of that until it is known how large the records are: so few go on at once. */
  readReservationBytes: 8 * MiB,
  /** A reader that takes nothing for so long gives up the records that it holds, and reads them again. */
  readStallMs: 250,
  /** Responses that were encoded for one call and not yet taken by its connection … */
  unsentBytesPerStream: 4 * MiB,
  /** … for all calls of a connection: where they are more, each gets a smaller part … */
  unsentBytesPerConnection: 24 * MiB,
  /** … of one principal, or address where callers do not say who they are … */
  unsentBytesPerCaller: 36 * MiB,
  /** … and of a node. */
  unsentBytes: 48 * MiB,
  /** While other calls wait for that, a call of which the connection has taken nothing for so long is ended. */
  unsentStallMs: 5_000,
  /** Lists of namespaces and traces that are being made at once … */
  namespaceLists: 16,
  /** … and the names that one of them counts at a time, see talliedNamespaces. */
  talliedNamespaceBytes: 4 * MiB,
  /** A message ends with the batch, or a group's event, that reaches this: the C library gives back twice that. */
  readResponseBytes: 128 * KiB,
  /** The approximate size of a plain event in a message, without its texts and data. */
  readEventOverheadBytes: 64,
  /** A reader gets a larger batch as plain events, in many messages: what it has not read yet stays small so. */
  readWholeBatchBytes: 2 * MiB,
  /** Such messages that a node keeps for tails that select the same, and the events of each. */
  sharedTailSteps: 16,
  sharedTailEvents: 2048,

  /** Stretches of ids that an import remembers, to find the new ids of parents: those it met last. */
  importedStretches: 262_144,

  // What comes in
  /** What a node holds of requests: arriving, waiting for a handler, and single ones until they are answered … */
  inboundBytes: 64 * MiB,
  /** … of one principal, or address where callers do not say who they are … */
  inboundBytesPerCaller: 48 * MiB,
  /** … and on one connection; more than the largest message. */
  inboundBytesPerConnection: 32 * MiB,
  /** A handler that has not taken so much of what was handed over is given no further message. */
  handedOverBytes: 256 * KiB,
  /** A request of a call without events, or of health and reflection, inflates to this at most. */
  inflatedBytes: 256 * KiB,
  /** The largest request of health, of reflection, and of a log-in. */
  standardRequestBytes: 64 * KiB,

  // Connections
  /** gRPC connections with client calls in progress, if the limit of open files allows that many. */
  connections: 4096,
  concurrentStreamsPerConnection: 2048,
  /** Calls under way on all of them: each takes some 12 KiB, whatever it does. */
  calls: 4096,
  /** Calls of a connection whose begin or end waits for its turn; further ones do not wait. */
  waitingCalls: 16_384,
  /** Messages of one stream that were handed over and not yet taken by the connection. */
  unsentMessagesPerStream: 8,
  metadataBytes: 16 * KiB,
  /** What a connection may hold for one stream of responses … */
  readWindowBytes: 3 * MiB,
  /** … and what is decoded and not taken; the message that reaches this may be the largest. */
  readAheadBytes: 1 * MiB,
  /** What a server's connection may have under way from its caller … */
  flowControlWindowBytes: 8 * MiB,
  /** … and one stream of it: a caller that sends more is held back. */
  streamWindowBytes: 1 * MiB,
  /** Beyond it a connection is given no further streams. */
  sessionMemoryBytes: 256 * MiB,
  /** A connection on which nothing moves is pinged this often … */
  keepaliveTimeMs: 10_000,
  /** … and closed where no answer comes for so long. */
  keepaliveTimeoutMs: 5_000,
  /** A connection without a call is closed after this time. */
  connectionIdleMs: 300_000,
  /** How long a caller may take to agree on keys, and how many may be at it on one port. */
  tlsHandshakeMs: 5_000,
  tlsHandshakes: 512,
  /** How long the socket of a connection that was given up waits for its peer to close as well. */
  connectionFarewellMs: 200,
  /** First wait before a lost connection is dialled again; it grows up to the maximum. */
  reconnectBackoffMs: 50,
  reconnectBackoffMsMax: 500,
  /** A channel dials the addresses of a host one after the other, and keeps one: older sockets are closed by then. */
  openSocketsPerChannel: 16,
  peerAddresses: 64,
  /**
   * The cluster's state keeps the vouchers of so many members, those that were taken in last: a node that was away
   * while more were does not find back by itself.
   */
  vouchers: 64,
  /** Members that have not caught up yet; further nodes wait for their turn. */
  learners: 16,
  /** A peer's term, commit index or boot counter is refused where it is further ahead: counters must not run out. */
  longestJump: 2 ** 32,
  /** Small messages to one peer that wait for its connection; further ones are dropped, as a lost packet would be. */
  peerControlBytes: 1 * MiB,
  /** The same for appends and forwarded batches. */
  peerBulkBytes: 32 * MiB,
  /** A peer's connection is pinged this often, and given up after the same time without an answer. */
  peerKeepaliveMs: 2_000,
  /** The time to connect to a peer, and for a caller to prove its identity. */
  peerDialTimeoutMs: 2_000,
  /** The extra time for a handshake on an established connection. */
  peerHandshakeGraceMs: 6_000,

  // Storage
  /** Default of --segment-bytes … */
  segmentBytes: 64 * MiB,
  /** … and at most this part of --max-cache-memory: LevelDB holds in memory what is written, maps what is read. */
  segmentsPerCache: 8,
  segmentBytesMin: 1 * MiB,
  segmentBytesMax: 1024 * MiB,
  /** What --min-free-space may be set to. */
  minFreeBytesMin: 1 * MiB,
  minFreeBytesMax: 1024 * 1024 * MiB,
  /** On a small disk a segment is at most this part of it: what opening one takes must be a little of what there is. */
  segmentsPerDisk: 32,
  /** Default of --max-cache-memory: the hot tail kept in memory. */
  cacheBytes: 64 * MiB,
  /** A part of it, at most three quarters, for what left the tail and V8 has not collected: it lets as much pile up. */
  uncollectedBytes: 48 * MiB,
  cacheBytesMin: 1 * MiB,
  cacheBytesMax: 64 * 1024 * MiB,
  /** A log is rewritten if that frees at least the first size and copies at most the second. */
  reclaimedBytesMin: 512 * KiB,
  rewrittenBytes: 4 * MiB,
  /** One read of cold records. */
  readChunkBytes: 1 * MiB,
  /** Waiting writes are merged into one up to this size (or one larger write). */
  writeGroupBytes: 8 * MiB,
  /** A group's part of a write shares the journal's fsync where it is no larger than this. */
  journaledWriteBytes: 16 * KiB,
  /** The same while many groups are busy. */
  journaledBatchBytes: 128 * KiB,
  /** The journal is drained when its records take so much memory, or more where they are of many groups … */
  journalBytes: 32 * MiB,
  journalBytesPerGroup: 512 * KiB,
  journalBytesMax: 128 * MiB,
  /** … by so many groups beside each write. */
  groupsFlushedAtOnce: 8,
  /** No replica is made with less free disk space. One takes some 60 KiB, and many come between two measurements. */
  newGroupFreeBytes: 4 * MiB,
  /** The open segments of all groups hold as much in LevelDB's memory as so many full ones. */
  bufferedSegments: 8,
  /** A node with more groups than this awake sends their heartbeats only once per election time-out. */
  awakeGroups: 32,
  /** Calls of persist that may wait behind the one under way. */
  pendingPersists: 65536,
  /** What stands before a log's begin, as it is sent to a follower that lacks it … */
  snapshotBytes: 256 * MiB,
  /** … and one piece of it. */
  snapshotChunkBytes: 512 * KiB,
  /** Sealed segments whose LevelDB is held open for readers, over all groups of a node. */
  openSealedSegments: 2,
  /** Groups of a node that campaign at a time: enough to share their fsyncs, too few to delay each other. */
  campaigns: 32,
  /** Groups that a node opens or makes at a time: the disk makes the directories of several durable in one go. */
  groupsOpenedAtOnce: 8,
  /** … but of larger write-ahead logs than this it opens one at a time: each is in memory until it is a table. */
  smallLogBytes: 2 * MiB,
  /** How often a node asks how much space its disk has left … */
  spaceCheckMs: 500,
  /** … and after how many bytes written even sooner. */
  spaceCheckBytes: 4 * MiB,
  /** The ballast file holds what opening the largest write-ahead log takes, in multiples of this … */
  ballastUnitBytes: 256 * KiB,
  /** … at most so much ahead of it … */
  ballastAheadBytes: 8 * MiB,
  /** … and what a start, and a node that runs on a full disk, write of small things. */
  runningSpareBytes: 512 * KiB,
  /** Damages of one segment that `flotilla verify` names. */
  reportedDamages: 1000,
  /** A node that has set data aside looks so often whether that is still there, and which streams depend on it. */
  setAsideCheckMs: 2000,
  /** It asks so many of these streams at once for their majority. */
  setAsideStreamsAsked: 32,
  /** Streams that one warning names. */
  streamsInWarning: 10,
  /** Ids of its own latest starts that a node keeps and tells its peers. */
  bootsRemembered: 32,

  /** Sealed segments are verified in the background at this rate. */
  scrubBytesPerSecond: 8 * MiB,
  /** One read of it. */
  scrubReadBytes: 256 * KiB,
  /** One file of a backup, or one larger record; a backup holds as much in memory. */
  backupFileBytes: 32 * MiB,
  /** Namespaces of records without an index that are counted at a time; for more, the records are read again. */
  talliedNamespaces: 65536,
  /** Events of one trace … */
  tracedEvents: 10_000,
  /** … and characters of their namespaces and types. */
  tracedTextLength: 16 * MiB,
  /** So much of a trace is held back at a time from a caller that may not see all events. */
  heldTraceBytes: 16 * KiB,
  /** One message of a list of namespaces. */
  listedNamespaces: 1024,

  // Logs and settings
  /** What a node tells in its status log at a time; what is more is counted. */
  statusEvents: 1024,
  /** So much is kept of a status log that a node makes. */
  statusLogBytes: 256 * MiB,
  /** Log lines that wait for a reader of stdout that has stalled; beyond it lines are dropped and counted. */
  logBufferBytes: 1 * MiB,
  /** How long a stopping node waits for such a reader. */
  logFlushMs: 1_000,
  configFileBytes: 256 * KiB,
  configFileAliases: 16,

  ...ACCESS_LIMITS,
  ...CLIENT_LIMITS,
  ...CONSUMER_LIMITS,
  ...HTTP_LIMITS,
  ...INDEX_LIMITS,
  ...PROJECTION_LIMITS,
  ...SCHEDULE_LIMITS,
  ...TIME_LIMITS,
  ...THREAD_LIMITS,
  ...WEBHOOK_LIMITS,
} as const;

/** How large segments are where no option says it. */
export function defaultSegmentBytes(cacheBytes: number = LIMITS.cacheBytes): number {
  return Math.max(
    LIMITS.segmentBytesMin,
    Math.min(LIMITS.segmentBytes, Math.floor(cacheBytes / LIMITS.segmentsPerCache)),
  );
}
