import { type ActorId, type GroupId, LIMITS, present } from '../../../base/index.ts';
import { type FileEntry, IndexFault, type IndexFolder } from '../tree/folder.ts';
import { Run } from '../tree/run.ts';
import { RunFile } from '../tree/run-file.ts';
import type { PeerIndexes } from './peer-indexes.ts';

/** A merge or a purge on the peer has deleted a file that its manifest listed. */
export class FileGone extends IndexFault {
  constructor(file: string) {
    super('unavailable', `the peer keeps replacing its files, such as ${file}`, { file });
  }
}

/** A run of the peer must not be used. */
export class CorruptRun extends IndexFault {
  /** The name of its manifest on the peer. */
  readonly run: string;

  constructor(run: string, reason: string) {
    super('unavailable', `the peer's index is corrupt: ${reason}`);
    this.run = run;
  }
}

export interface TransferOptions {
  readonly peers: PeerIndexes;
  readonly peer: ActorId;
  readonly group: GroupId;
  readonly folder: IndexFolder;
  /** The prefix of the local names. */
  readonly output: string;
  readonly signal: AbortSignal;
  readonly onStored: (bytes: number) => void;
}

/** A file's name alone is not unique, because an index that is built again starts its counter again. */
const identityOf = ({ name, seed, bytes }: FileEntry): string => `${name} ${seed} ${bytes}`;

/** Fetches one peer's files, verifies them, and stores them under local names until a run adopts them. */
export class FileTransfer {
  private readonly options: TransferOptions;
  /** The local names of the durable files, by {@link identityOf} on the peer. */
  private readonly stored = new Map<string, string>();
  /** The local files that no run has adopted, including partly written ones. */
  private readonly unadopted = new Set<string>();
  /** The buffers of earlier files. A new one for each would cause page faults and major garbage collections. */
  private readonly spare: Uint8Array[] = [];
  private count = 0;

  constructor(options: TransferOptions) {
    this.options = options;
  }

  /** Returns a run of the peer. Only its header and the entries of its files are usable. */
  manifest(name: string): Promise<Run> {
    const read = (file: string, position: number, bytes: number) =>
      this.read(file, position, Buffer.allocUnsafe(bytes));
    return this.options.peers.transfers.run(() => verifying(name, Run.open({ read }, name)));
  }

  /** Deletes the fetched files that these runs of the peer do not list. */
  async keepOnly(runs: readonly Run[]): Promise<void> {
    const listed = new Set(runs.flatMap(({ files }) => files.map(({ entry }) => identityOf(entry))));
    for (const identity of this.stored.keys()) if (!listed.has(identity)) this.stored.delete(identity);
    const kept = new Set(this.stored.values());
    for (const name of this.unadopted) {
      if (kept.has(name)) continue;
      await this.options.folder.remove(name);
      this.unadopted.delete(name);
    }
  }

  missingBytes(runs: readonly Run[]): number {
    return runs.flatMap((run) => this.missing(run)).reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Fetches the missing files of a peer's run, and returns the entries of all its files with their local names. */
  async fetch(run: Run): Promise<FileEntry[]> {
    const queue = this.missing(run).reverse();
    const errors: unknown[] = [];
    let gone: FileGone | undefined;
    // A purge replaces few files. Fetching all others first lets the copy outrun frequent erasures.
    const onError = (error: unknown): void => {
      if (error instanceof FileGone) gone = error;
      else errors.push(error);
    };
    const work = async (): Promise<void> => {
      for (let entry = queue.pop(); entry !== undefined && errors.length === 0; entry = queue.pop())
        await this.fetchFile(run, entry).catch(onError);
    };
    // No write may outlast this call, because a purge can follow it.
    await Promise.all(Array.from({ length: LIMITS.indexCopiedFiles }, work));
    if (errors.length > 0 || gone !== undefined) throw errors[0] ?? gone;
    const nameOf = (entry: FileEntry): string => present(this.stored.get(identityOf(entry)), 'a file was not fetched');
    return run.files.map(({ entry }) => ({ ...entry, name: nameOf(entry) }));
  }

  /** Call once a manifest lists these files. */
  release(entries: readonly FileEntry[]): void {
    for (const { name } of entries) this.unadopted.delete(name);
    for (const [identity, name] of this.stored) if (!this.unadopted.has(name)) this.stored.delete(identity);
  }

  private missing({ files }: Run): FileEntry[] {
    return files.map(({ entry }) => entry).filter((entry) => !this.stored.has(identityOf(entry)));
  }

  private fetchFile(run: Run, entry: FileEntry): Promise<void> {
    const { peers, folder, output, onStored } = this.options;
    return peers.transfers.run(async () => {
      let buffer = this.spare.pop();
      if (buffer === undefined || buffer.byteLength < entry.bytes) buffer = Buffer.allocUnsafeSlow(entry.bytes);
      const content = await this.read(entry.name, 0, buffer.subarray(0, entry.bytes));
      const read = (_: string, position: number, bytes: number) => content.subarray(position, position + bytes);
      await verifying(run.name, new RunFile({ read }, entry).verify());
      if (!folder.hasSpaceFor(entry.bytes)) throw new IndexFault('unavailable', 'the disk is nearly full');
      const name = `${output}${this.count++}.part`;
      this.unadopted.add(name);
      await folder.write(name, async (file) => file.write(content, 0));
      this.stored.set(identityOf(entry), name);
      this.spare.push(buffer);
      onStored(entry.bytes);
    });
  }

  private async read(name: string, position: number, target: Uint8Array): Promise<Uint8Array> {
    const { peers, peer, group, signal } = this.options;
    if (signal.aborted) throw new IndexFault('unavailable', 'the copy was stopped');
    if (await peers.read(peer, { group, name, position }, target)) return target;
    throw new FileGone(name);
  }
}

async function verifying<Result>(run: string, check: Promise<Result>): Promise<Result> {
  try {
    return await check;
  } catch (error) {
    throw error instanceof IndexFault && error.kind === 'corrupt' ? new CorruptRun(run, error.message) : error;
  }
}
