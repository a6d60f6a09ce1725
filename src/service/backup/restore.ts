import { type Caller, FlotillaError, ignoreFailure, invalidArgument, messageOf } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { GroupRestoring } from '../../raft-group/index.ts';
import type { CatalogueEntry } from '../../state-machines/cluster/index.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { authorizeCall } from '../context/authorize.ts';
import type { Streams } from '../context/streams.ts';
import type { Catalogue } from '../streams/catalogue.ts';
import { RestoredLog } from './restored-log.ts';

/** Part of a log exported by `BackupUseCases.readLog`. Sent in order: `start`, checkpoint chunks, records, `end`. */
export type CopyPart =
  | ({ readonly kind: 'start' } & proto.RestoreStart)
  | { readonly kind: 'checkpoint'; readonly piece: Uint8Array }
  | { readonly kind: 'records'; readonly records: readonly Uint8Array[] }
  | { readonly kind: 'end' };

/** Passes parts to the callback one at a time, awaiting each. Rejects with CANCELLED if the sender disconnects. */
export interface CopySource {
  receive(onPart: (part: CopyPart) => Promise<void>): Promise<void>;
}

export interface RestoreOptions {
  readonly streams: Streams;
  readonly catalogue: Catalogue;
  readonly storage: GroupRestoring;
  readonly view: () => ClusterView;
}

/** A stream that is being restored. */
interface Restoring {
  readonly stream: string;
  readonly entry: CatalogueEntry;
  readonly log: RestoredLog;
}

/**
 * Restores streams from backups. The receiving node stores the whole log as the only replica. A single metadata record
 * then makes the stream visible, and the other replicas are added as in a move. See ADR 18.
 */
export class RestoreUseCases {
  private readonly options: RestoreOptions;

  constructor(options: RestoreOptions) {
    this.options = options;
  }

  /**
   * Resolves once a majority of the stream's replicas have the whole log. If it rejects, the stream was not created,
   * except that it may exist after OUTCOME_UNKNOWN.
   */
  async restoreLog(caller: Caller, source: CopySource, signal: AbortSignal): Promise<CatalogueEntry> {
    authorizeCall(caller, OPERATIONS.restoreLog);
    let restoring: Restoring | undefined;
    let whole: Restoring | undefined;
    const take = async (part: CopyPart): Promise<void> => {
      if (whole !== undefined) throw invalidArgument('end: must be the last message');
      if (part.kind === 'start') {
        if (restoring !== undefined) throw invalidArgument('start: was already sent');
        restoring = await this.begin(caller, part);
      } else if (restoring === undefined) throw invalidArgument('start: must be the first message');
      else if (part.kind === 'checkpoint') await restoring.log.addCheckpoint(part.piece);
      else if (part.kind === 'records') await restoring.log.addRecords(part.records);
      else whole = restoring;
    };
    let taking = Promise.resolve();
    try {
      await source.receive((part) => {
        taking = take(part);
        return taking;
      });
      if (whole === undefined) throw invalidArgument('end: is missing');
      await this.finish(caller, whole);
    } catch (error) {
      // Wait for the last part, because the sender may have disconnected while it is still being stored.
      await taking.catch(ignoreFailure);
      if (restoring !== undefined) await this.giveUp(caller, restoring);
      throw error;
    }
    return await this.replicated(whole, signal);
  }

  private async begin(caller: Caller, { stream, replicas, checkpointBytes }: proto.RestoreStart): Promise<Restoring> {
    const { catalogue, storage, view } = this.options;
    const entry = await catalogue.beginRestore(caller, { stream, replicas });
    const log = new RestoredLog({ storage, entry, self: view().self, checkpointBytes });
    return { stream, entry, log };
  }

  private async finish(caller: Caller, { stream, entry: { group }, log }: Restoring): Promise<void> {
    await log.finish();
    await this.options.catalogue.endRestore(caller, { stream, group, isWhole: true });
  }

  private async giveUp(caller: Caller, { stream, entry: { group }, log }: Restoring): Promise<void> {
    // If this call fails, the next restore under the same name replaces the leftover entry.
    await this.options.catalogue.endRestore(caller, { stream, group, isWhole: false }).catch(ignoreFailure);
    await log.abandon();
  }

  /** Resolves once the stream has a leader and a majority of its assigned replicas have the whole log. */
  private async replicated({ stream, entry }: Restoring, signal: AbortSignal): Promise<CatalogueEntry> {
    const { streams, catalogue } = this.options;
    try {
      const { group } = await streams.seek(stream);
      const isReplicated = (): boolean => {
        const { placement } = catalogue.entryOf(entry.group) ?? {};
        if (placement === undefined) throw new FlotillaError('NOT_FOUND', 'it was deleted');
        const { replicas } = placement;
        return 2 * replicas.filter((actor) => group.membership.voters.includes(actor)).length > replicas.length;
      };
      while (group.leader === undefined || !isReplicated()) {
        await group.roleChanged(signal);
        signal.throwIfAborted();
      }
      await group.waitCommitted(group.tail.index, signal);
      return entry;
    } catch (cause) {
      const message = `stream ${JSON.stringify(stream)} was restored, but may not have all its replicas yet`;
      throw new FlotillaError('OUTCOME_UNKNOWN', `${message}: ${messageOf(cause)}`, { cause });
    }
  }
}
