import { type GroupId, VERSION_6 } from '../../base/index.ts';
import { guardedVersionOf } from '../disk/index.ts';
import { groupIdsAmong, type NodeIdentity } from './node-files.ts';

/*
 * Replicas, tombstones, quarantine notes and the journal come and go, so their absence looks normal. A marker file
 * beside them is not enough to reveal a loss, because one `rm` pattern deletes both. The identity therefore lists them.
 */

export const JOURNAL_FILE = 'journal';
/**
 * An empty file that exists while the journal is in use. It reveals a loss if no identity lists the journal: before
 * cluster version 6, and in quarantined data. Release 0.1.0b deletes `*.new` files at startup, so it does not leave
 * this file behind when it replays and removes a journal.
 */
export const JOURNAL_WITNESS = 'uses-journal.new';

/** The entries of `groups/` that must exist. Each change resolves when it is durable. */
export class ExpectedFiles {
  private readonly current: Set<string>;
  private readonly save: () => Promise<void>;

  /** Without arguments, the list is not stored. That suits a staging directory or a mirror. */
  constructor(names: readonly string[] = [], save: () => Promise<void> = () => Promise.resolve()) {
    this.current = new Set(names);
    this.save = save;
  }

  get names(): string[] {
    return [...this.current];
  }

  /** Call this once the entries are durable, and before anything depends on them. */
  add(...names: readonly string[]): Promise<void> {
    for (const name of names) this.current.add(name);
    return this.save();
  }

  /** Call this before deleting the entry. */
  delete(name: string): Promise<void> {
    this.current.delete(name);
    return this.save();
  }
}

/**
 * Returns the same object if nothing changes. The list waits for cluster version 6, because an older release would keep
 * it in the identity without updating it.
 */
export function withExpectedFiles(identity: NodeIdentity, names: readonly string[]): NodeIdentity {
  if (identity.clusterId === undefined || guardedVersionOf(identity) < VERSION_6) return identity;
  return identity.expectedFiles?.join() === names.join() ? identity : { ...identity, expectedFiles: names };
}

/** Returns the Raft group of a replica's directory, a tombstone or a quarantine note. */
export function groupOfEntry(name: string): GroupId | undefined {
  return groupIdsAmong([name.replace(/\.(tombstone|quarantined)$/, '')])[0];
}

/** Returns the entries in a listing of `groups/` that hold the state of a Raft group. */
export function groupEntriesAmong(names: readonly string[]): string[] {
  return names.filter((name) => groupOfEntry(name) !== undefined);
}
