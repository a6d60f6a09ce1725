import { type Caller, FlotillaError, invalidArgument, LIMITS } from '../../base/index.js';
import { parseEventId } from '../../event/index.js';
import { VERSION_4 } from '../../machine/index.js';
import type { Stream } from '../../stream/index.js';
import { compileFilter } from '../../wire/index.js';
import type { Scope } from '../auth/authorize.js';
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
}

/** Saves aggregate snapshots. A read with `snapshotKey` loads them. */
export class AggregateUseCases {
  readonly saveSnapshot: LeaderCall<NewSnapshot, void>;

  constructor(leader: LeaderCalls, view: VersionView) {
    const atLeader = leader.define<NewSnapshot, void>({
      name: 'aggregates.saveSnapshot',
      action: 'read',
      isNarrowed: true,
      run: (stream, request, scope, _, caller) => save(stream, request, caller, scope),
    });
    const checked: LeaderCall<NewSnapshot, void> = (caller, request) => {
      checkSize(request.state);
      caller.meter?.events(1);
      return atLeader(caller, request);
    };
    this.saveSnapshot = sinceVersion(VERSION_4, view, () => 'an aggregate snapshot', checked);
  }
}

function checkSize({ byteLength }: Uint8Array): void {
  if (byteLength <= LIMITS.aggregateSnapshotBytes) return;
  const message = `state: ${byteLength} bytes exceeds the limit of ${LIMITS.aggregateSnapshotBytes}`;
  throw new FlotillaError('MESSAGE_TOO_LARGE', message);
}

async function save(stream: Stream, request: NewSnapshot, caller: Caller, readable: Scope | undefined): Promise<void> {
  const { globs, firstCounter, state } = request;
  compileFilter({ globs });
  const { key, maySave } = snapshotAccess(stream, request, caller, readable);
  if (!maySave)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      'globs: a snapshot requires the append permission for all of them, in a stream without an exclusive writer',
    );
  requireIncarnation(stream, request.incarnation);
  const lastId = parseEventId(request.lastId, 'last_id');
  if (!(Number.isInteger(firstCounter) && firstCounter >= 1 && firstCounter <= lastId.counter))
    throw invalidArgument(`first_counter: must be from 1 to ${lastId.counter}, the counter of last_id`);
  if (firstCounter < stream.first.firstCounter) return;
  const { index: lastIndex } = await endPosition(stream, { id: lastId, included: true, field: 'last_id' });
  await stream.aggregateSnapshots.save({ key, firstCounter, lastId, lastIndex, state });
}
