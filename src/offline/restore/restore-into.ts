import { present } from '../../base/index.ts';
import { encodeCheckpoint } from '../../codecs/index.ts';
import { countUnusedErasures } from '../../state-machines/stream/index.ts';
import type { LogClient } from '../log-client.ts';
import type { RestoredLog } from './restore.ts';
import { checkRestoreOptions } from './restore-options.ts';
import { concludeRestore, planRestore, type RestoreReport } from './restore-plan.ts';
import type { RestoreSelection } from './restore-source.ts';
import { erasureSteps, streamSteps } from './restore-steps.ts';
import { requireEvents, type StreamOutcome, StreamRestore } from './restore-stream.ts';

export interface RestoreIntoOptions extends RestoreSelection {
  readonly client: LogClient;
  /** The name of the new stream. */
  readonly stream: string;
  /** The number of replicas, up to 7. Default: 3, or the cluster size if smaller. */
  readonly replicas?: number | undefined;
}

export interface RestoredInto extends RestoredLog, RestoreReport {
  /** What remains to be done, in order. */
  readonly nextSteps: readonly string[];
}

/**
 * Restores a backup as a new stream in a running cluster. From the backup of a whole cluster, it takes `sourceStream`,
 * or else the stream of the same name. Rejects with INVALID_ARGUMENT if the restore point is not in the backup, with
 * DATA_LOSS if the backup is corrupt, and otherwise like `FlotillaClient.restoreLog`.
 *
 * @example
 * await restoreInto({ client, backupDirectory: '/backups/orders', stream: 'orders-copy' });
 */
export async function restoreInto(options: RestoreIntoOptions): Promise<RestoredInto> {
  const { client, stream, replicas, erasures = [] } = options;
  checkRestoreOptions(options);
  const plan = await planRestore(options, stream);
  const log = present(plan.logs[0], 'no stream was selected');
  const restore = await StreamRestore.prepare(log, plan);
  countUnusedErasures([restore.inheritance], erasures);
  const checkpoint = encodeCheckpoint(restore.checkpoint);
  let outcome: StreamOutcome | undefined;
  async function* records() {
    outcome = yield* restore.records();
    requireEvents([outcome]);
  }
  const { incarnation } = await client.restoreLog(stream, { checkpoint, records, version: log.version }, { replicas });
  const sent = present(outcome, 'the restore ended before its last record');
  const restored = { stream, incarnation, ...sent.contents };
  return {
    ...restored,
    ...concludeRestore(plan, [sent]),
    nextSteps: [...erasureSteps(plan, stream), ...streamSteps([restored])],
  };
}
