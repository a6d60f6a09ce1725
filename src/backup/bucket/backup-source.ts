import type { CatalogueCopy, CopiedStream, LogRecord, LogTail } from '../../codecs/index.ts';
import type { DeletedEnd } from '../../state-machines/cluster/index.ts';

export interface TimedCatalogue {
  readonly copy: CatalogueCopy;
  readonly takenMs: number;
}

export type SourcePart =
  | {
      readonly kind: 'start';
      readonly start: {
        readonly throughIndex: number;
        readonly confirmed: boolean;
        /** Marks the backup, whatever it holds, so that the last release can restore it during an upgrade. */
        readonly activeVersion: number;
        readonly checkpoint: Uint8Array | undefined;
      };
    }
  | { readonly kind: 'records'; readonly records: readonly LogRecord[] };

/** The cluster that a round copies. */
export interface BackupSource {
  /** Oldest first. The last one is current, and the others are versions that an outage kept from being uploaded. */
  readonly catalogues: readonly TimedCatalogue[];
  /** By incarnation, the index up to which the cluster has recorded uploads to this history. */
  readonly recorded?: ReadonlyMap<string, number>;
  readonly deleted?: readonly DeletedEnd[];
  /** Whether the stream is known to have nothing to upload after this index. This lets idle streams stay quiescent. */
  isUnchanged?(stream: CopiedStream, index: number): boolean;
  /**
   * Reads committed records. Without `after`, it starts with the log's first checkpoint. Throws POSITION_REMOVED if
   * retention has passed `after`, and POSITION_MISMATCH only if this incarnation certainly lacks that record.
   */
  readLog(stream: CopiedStream, after: LogTail | undefined): AsyncIterable<SourcePart>;
}
