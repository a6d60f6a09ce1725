/** Appends the shop's commands directly to the log of a stopped node, as a leader would have written them. */
import { actorId, finish, present, UNNAMED_PRINCIPALS } from '../../src/base/index.ts';
import { toNewEvents } from '../../src/client/produce/event-input.ts';
import { MACHINES } from '../../src/cluster/index.ts';
import {
  batchesOf,
  digesting,
  eventsOf,
  type LogRecord,
  openBody,
  packBody,
  sealRecord,
  tailAfter,
} from '../../src/codecs/index.ts';
import { formatEventId } from '../../src/event/index.ts';
import { type RecoveredGroup, systemClock } from '../../src/raft-group/index.ts';
import { hashOfKey } from '../../src/service/produce/hashed-key.ts';
import {
  appendCommand,
  checkpointProgress,
  encodeProgress,
  logTimeCommand,
  type NewAppend,
  NO_EVENTS,
  STREAM_KIND,
  type StreamCommand,
  StreamMachine,
  UNNAMED_EPOCH,
} from '../../src/state-machines/stream/index.ts';
import { type LevelStorage, openNodeDirectory, openStorage } from '../../src/storage/index.ts';
import { parkedCopy } from '../../src/stream/consumers/base/parked.ts';
import { DEFAULT_GROUP } from '../../src/stream/index.ts';
import { MAIL_GROUP, REVENUE_PROJECTION, type Shop, type ShopCommand } from './shop.ts';

const ACTOR = actorId(1);
const CALLER = { principal: UNNAMED_PRINCIPALS.anonymous, permissions: [] };
/** At this pace, the commands of a week just fill the table of recent idempotency keys. */
const COMMAND_INTERVAL_MS = 9000;
const COMMANDS_PER_PRODUCER = 400;
/** A segment can end only between two writes. */
const WRITES_PER_SEGMENT = 16;

/** Opens the files of a stopped single node. */
export async function withStorage<Result>(
  dataDir: string,
  segmentBytes: number,
  use: (storage: LevelStorage) => Promise<Result>,
): Promise<Result> {
  const directory = await openNodeDirectory({ dataDir, actor: ACTOR, hasPeers: false });
  try {
    const storage = await openStorage({ directory, clock: systemClock, machines: MACHINES, segmentBytes });
    return await use(storage).finally(() => storage.close());
  } finally {
    await directory.close();
  }
}

/** The stream must have the shop's consumers. The node writes the checkpoints at its next start. */
export function appendHistory(dataDir: string, shop: Shop, segmentBytes: number): Promise<void> {
  return withStorage(dataDir, segmentBytes, async (storage) => {
    const log = storage.group(DEFAULT_GROUP);
    let records: LogRecord[] = [];
    let bytes = 0;
    const write = async (): Promise<void> => {
      await storage.persist([{ group: DEFAULT_GROUP, records }]);
      log.recordCommitIndex(present(records.at(-1), 'a write has records').index);
      [records, bytes] = [[], 0];
    };
    for (const record of recordsOf(shop, log.recovered)) {
      if (bytes >= segmentBytes / WRITES_PER_SEGMENT) await write();
      records.push(record);
      bytes += record.bytes.byteLength;
    }
    await write();
  });
}

function* recordsOf(shop: Shop, recovered: RecoveredGroup): Generator<LogRecord> {
  const { groups, projections } = StreamMachine.decode(recovered.state);
  const { generation } = present(groups.get(MAIL_GROUP.name), 'the consumer group exists');
  const { name, epoch } = present(
    projections.find((each) => each.name === REVENUE_PROJECTION.name),
    'the projection exists',
  );
  let { tail } = recovered;
  let timestampMs = Date.now() - shop.commands * COMMAND_INTERVAL_MS;
  let expected = '';
  const seal = (command: StreamCommand): LogRecord => {
    const { kind, eventCount, payloadBytes } = command;
    const header = { kind, eventCount, payloadBytes, term: tail.term, appendedMs: timestampMs };
    const place = { firstCounter: tail.nextCounter, timestampMs };
    const record = sealRecord(tail, header, (payload) => STREAM_KIND.write(payload, [command], place));
    tail = tailAfter(record);
    return record;
  };
  // The stream was created a moment ago, and no other kind of record can move log time into the past.
  yield seal(logTimeCommand(ACTOR, timestampMs));
  for (let at = 0; at < shop.commands; at++, timestampMs += COMMAND_INTERVAL_MS) {
    const command = shop.command(at);
    const record = seal(appendCommand(ACTOR, keyedAppend(command, at)));
    yield record;
    if (command.kind === 'placed') yield seal(appendCommand(ACTOR, settlement(record, generation, command)));
    if (command.kind !== 'paid') continue;
    const checkpoint = formatEventId({ counter: record.firstCounter, actor: ACTOR });
    const progress = checkpointProgress(tail.term, { name, epoch, expected, checkpoint });
    yield seal(appendCommand(ACTOR, { body: NO_EVENTS, progress }));
    expected = checkpoint;
  }
}

function keyedAppend({ event, idempotencyKey }: ShopCommand, at: number): NewAppend {
  const body = packBody(toNewEvents([event]));
  const digest = finish(digesting(openBody(body.body)));
  // Real producer ids are random numbers of this size.
  const producer = 2 ** 52 + Math.floor(at / COMMANDS_PER_PRODUCER);
  return {
    body,
    stamp: { producer, epoch: UNNAMED_EPOCH, sequence: 1 + (at % COMMANDS_PER_PRODUCER) },
    claim: { key: { hash: hashOfKey(CALLER, idempotencyKey) }, digest, through: undefined, found: undefined },
  };
}

/** Acknowledges or parks the event of a record. */
function settlement(record: LogRecord, generation: number, { isParked }: ShopCommand): NewAppend {
  const { name: group, parkReason } = MAIL_GROUP;
  const counts = { acknowledged: Number(!isParked), parked: Number(isParked), skipped: 0 };
  const payload = encodeProgress({
    group,
    generation,
    position: record.firstCounter,
    settled: [],
    failed: [],
    ...counts,
  });
  const progress = { term: record.term, group, generation, payload };
  if (!isParked) return { body: NO_EVENTS, progress };
  const [event] = batchesOf(record).flatMap((batch) => eventsOf(batch));
  const delivered = { event, history: { failures: 1 } } as Parameters<typeof parkedCopy>[1];
  return { body: parkedCopy(group, delivered, parkReason), progress };
}
