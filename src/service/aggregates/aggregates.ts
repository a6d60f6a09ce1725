import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { compileFilter } from '../../codecs/index.ts';
import { parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { SaveOutcome } from '../../stream/index.ts';
import { accountRefOf } from '../auth/account-ref.ts';
import { authorizeCall } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { requireIncarnation } from '../context/streams.ts';
import { endPosition } from '../read/read-position.ts';
import { type SnapshotName, snapshotAccess } from '../read/snapshot-access.ts';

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
  readonly saveSnapshot: Call<NewSnapshot, SaveOutcome>;
  readonly discardSnapshots: Call<{ readonly stream: string }, void>;

  constructor(dispatcher: Dispatcher) {
    const atLeader = dispatcher.register(OPERATIONS.saveSnapshot, save);
    this.saveSnapshot = async (caller, request) => {
      authorizeCall(caller, OPERATIONS.saveSnapshot, request);
      checkSize(request.state);
      caller.meter?.events(1);
      return await atLeader(caller, request);
    };
    this.discardSnapshots = dispatcher.register(OPERATIONS.discardSnapshots, ({ stream }) =>
      stream.aggregateSnapshots.discard(),
    );
  }
}

function checkSize({ byteLength }: Uint8Array): void {
  if (byteLength <= LIMITS.aggregateSnapshotBytes) return;
  const message = `state: ${byteLength} bytes exceeds the limit of ${LIMITS.aggregateSnapshotBytes}`;
  throw new FlotillaError('MESSAGE_TOO_LARGE', message);
}

async function save(
  { stream, caller, scope: readable, view }: StreamContext,
  request: NewSnapshot,
): Promise<SaveOutcome> {
  const { globs, filter = { globs }, firstCounter, state, snapshotGeneration: generation } = request;
  compileFilter(filter);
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
  const account = accountRefOf(caller);
  const snapshot = { key, firstCounter, lastId, lastIndex, state, account };
  return await stream.aggregateSnapshots.save(snapshot, { generation, isTrusted });
}
