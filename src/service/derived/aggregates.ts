import { type Caller, FlotillaError, invalidArgument, LIMITS, VERSION_4, VERSION_5 } from '../../base/index.js';
import { parseEventId } from '../../event/index.js';
import type { SaveOutcome, Stream } from '../../stream/index.js';
import { compileFilter } from '../../wire/index.js';
import { accountRefOf } from '../auth/account-ref.js';
import type { Scope } from '../auth/authorize.js';
import { requireCluster } from '../cluster/members.js';
import { endPosition } from '../read/read-position.js';
import type { LeaderCall, LeaderCalls } from '../routing/leader-calls.js';
import { sinceVersion, type VersionView } from '../routing/version-gate.js';
import { requireIncarnation } from '../streams/streams.js';
import { type SnapshotName, snapshotAccess } from './snapshot-access.js';

/** See proto/flotilla/v1/aggregate_service.proto. */
export interface NewSnapshot extends SnapshotName {
  readonly incarnation: string;
  readonly firstCounter: number;
  readonly lastId: string;
  readonly state: Uint8Array;
  readonly snapshotGeneration?: number;
}

/** Saves and discards aggregate snapshots. A read with `snapshotKey` loads them. */
export class AggregateUseCases {
  /** A 0.2.0 leader reports no outcome. */
  readonly saveSnapshot: LeaderCall<NewSnapshot, SaveOutcome | undefined>;
  readonly discardSnapshots: LeaderCall<{ readonly stream: string }, void>;

  constructor(leader: LeaderCalls, view: VersionView) {
    const atLeader = leader.define<NewSnapshot, SaveOutcome | undefined>({
      name: 'aggregates.saveSnapshot',
      action: 'read',
      isNarrowed: true,
      run: (stream, request, scope, _, caller) => save(stream, request, caller, scope, view),
    });
    const checked: LeaderCall<NewSnapshot, SaveOutcome | undefined> = (caller, request) => {
      checkSize(request.state);
      caller.meter?.events(1);
      return atLeader(caller, request);
    };
    this.saveSnapshot = sinceVersion(VERSION_4, view, () => 'an aggregate snapshot', checked);
    const discard = leader.define<{ readonly stream: string }, void>({
      name: 'aggregates.discardSnapshots',
      action: 'manage',
      run: (stream) => stream.aggregateSnapshots.discard(),
    });
    this.discardSnapshots = sinceVersion(VERSION_5, view, () => 'discarding snapshots', discard);
  }
}

function checkSize({ byteLength }: Uint8Array): void {
  if (byteLength <= LIMITS.aggregateSnapshotBytes) return;
  const message = `state: ${byteLength} bytes exceeds the limit of ${LIMITS.aggregateSnapshotBytes}`;
  throw new FlotillaError('MESSAGE_TOO_LARGE', message);
}

async function save(
  stream: Stream,
  request: NewSnapshot,
  caller: Caller,
  readable: Scope | undefined,
  view: VersionView,
): Promise<SaveOutcome> {
  const { globs, firstCounter, state, snapshotGeneration: generation } = request;
  compileFilter({ globs });
  const { key, maySave, isTrusted } = snapshotAccess(stream, request, caller, readable, view);
  if (!maySave)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      'globs: a snapshot requires the append permission for all of them, in a stream without an exclusive writer',
    );
  requireIncarnation(stream, request.incarnation);
  const lastId = parseEventId(request.lastId, 'last_id');
  if (!(Number.isInteger(firstCounter) && firstCounter >= 1 && firstCounter <= lastId.counter))
    throw invalidArgument(`first_counter: must be from 1 to ${lastId.counter}, the counter of last_id`);
  if (firstCounter < stream.first.firstCounter) return 'outdated';
  const { index: lastIndex } = await endPosition(stream, { id: lastId, included: true, field: 'last_id' });
  const account = accountRefOf(caller, requireCluster(view()).state);
  const snapshot = { key, firstCounter, lastId, lastIndex, state, account };
  return await stream.aggregateSnapshots.save(snapshot, { generation, isTrusted });
}
