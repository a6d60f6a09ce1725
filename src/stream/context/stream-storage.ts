import type { GroupId } from '../../base/index.ts';
import type { GroupLog, Storage } from '../../raft-group/index.ts';
import type { StoredPurge } from '../base/ports.ts';
import type { IndexFolder } from '../event-index/index.ts';

/** The stored log of a stream. */
export interface StreamLog extends GroupLog {
  readonly indexFolder: IndexFolder;
  /** Absent if this storage cannot rewrite records. Erased events then stay hidden. */
  readonly purge?: StoredPurge | undefined;
}

/** The storage of a node's Raft groups, any of which may belong to a stream. */
export interface StreamStorage extends Storage {
  group(id: GroupId): StreamLog;
}
