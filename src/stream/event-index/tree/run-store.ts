import { LIMITS } from '../../../base/index.ts';
import { type FileEntry, IndexFault, type IndexFolder, type RunTarget } from './folder.ts';
import { faultOf } from './index-check.ts';
import { compareRuns, coverageOf, encodeManifest, isRunName, Run, type RunHeader, runName } from './run.ts';
import { type BlockCache, RunFile } from './run-file.ts';

/** Writes the files of a new run. The result may also name files of the run that it replaces. */
export type RunContent = (target: RunTarget) => Promise<readonly (FileEntry | RunFile)[]>;

const TEMPORARY = '.tmp';
/** The runs of format 2, which releases 0.3.0 and 0.4.0 wrote. */
const OUTDATED = '.run';
const REMOVALS_AT_ONCE = 4;

/**
 * Creates and deletes the files of runs. A run gets its name by a rename, after all its files are durable, so a crash
 * leaves either the old run or the new one, and some unused files.
 */
export class RunStore {
  /** The names of all files that belong to runs in use. */
  readonly used = new Set<string>();
  /** Why {@link load} skipped a run, if it did. */
  corruption: string | undefined;
  /** The unused `.part` files that {@link load} found. An interrupted merge can leave thousands. */
  leftovers: string[] = [];
  private readonly folder: IndexFolder;
  private readonly cache: BlockCache;
  /** The prefixes of the files that are being written. */
  private readonly unfinished = new Set<string>();
  /** Makes the names of new files unique. */
  private generation = 0;

  constructor(folder: IndexFolder, cache: BlockCache) {
    this.folder = folder;
    this.cache = cache;
  }

  /** Opens all intact runs, keeps those that `choose` returns, and deletes all but the {@link leftovers}. */
  async load(choose: (sorted: readonly Run[]) => Promise<Run[]>): Promise<Run[]> {
    let names = await this.folder.list();
    if (names.some((name) => name.endsWith(OUTDATED))) {
      await this.removeOutdated(names);
      names = [];
    }
    const marks = names.filter((name) => name.endsWith('.purged'));
    const found: Run[] = [];
    const open = async (name: string): Promise<number> => found.push(await Run.open(this.folder, name, this.cache));
    const faults = await Promise.all(names.filter(isRunName).map((name) => faultOf(() => open(name))));
    this.corruption ??= faults.find((fault) => fault !== undefined)?.message;
    for (const run of found) run.purgedThrough = Math.max(run.purgedThrough, ...marks.map((name) => markOf(run, name)));
    const runs = await choose(found.sort(compareRuns));
    for (const name of runs.flatMap(namesOf)) this.used.add(name);
    for (const name of [...names, ...this.used])
      if (name.endsWith('.part')) this.generation = Math.max(this.generation, Number.parseInt(name, 10) || 0);
    this.leftovers = names.filter((name) => name.endsWith('.part') && !this.used.has(name));
    await this.removeUnused(names.filter((name) => !name.endsWith('.part')));
    return runs;
  }

  /** Returns a prefix for the names of new files. */
  newOutput(): string {
    return `${++this.generation}-`;
  }

  /** `bytes` is the disk space that the new files may need. */
  async create(header: RunHeader, bytes: number, content: RunContent): Promise<Run> {
    const { folder } = this;
    if (!folder.hasSpaceFor(bytes)) throw new IndexFault('unavailable', 'the disk is nearly full');
    const name = runName(header);
    const output = this.newOutput();
    this.unfinished.add(name).add(output);
    try {
      const run = await this.write(header, output, content);
      await folder.rename(name + TEMPORARY, name);
      for (const each of namesOf(run)) this.used.add(each);
      return run;
    } finally {
      this.unfinished.delete(name);
      this.unfinished.delete(output);
    }
  }

  /** Records that the purges up to `through` found nothing to remove in a run. */
  async mark(run: Run, through: number): Promise<void> {
    await this.folder.write(markName(run, through), async () => undefined);
    this.used.delete(markName(run, run.purgedThrough));
    this.used.add(markName(run, through));
    run.purgedThrough = through;
  }

  /** Deletes runs, except for the files that their successor shares. */
  async remove(runs: readonly Run[], successor?: Run): Promise<void> {
    const shared = new Set(successor && namesOf(successor));
    for (const { files } of runs) for (const file of files) if (!shared.has(file.name)) file.release();
    const names = runs.flatMap(namesOf).filter((name) => !shared.has(name));
    for (const name of names) this.used.delete(name);
    for (const name of names) await this.folder.remove(name);
  }

  async removeUnused(names: readonly string[]): Promise<void> {
    const isUnused = (name: string): boolean =>
      !this.used.has(name) && ![...this.unfinished].some((output) => isOutput(name, output));
    for (const left = names.filter(isUnused); left.length > 0;)
      await Promise.all(
        left
          .splice(0, REMOVALS_AT_ONCE)
          .filter(isUnused)
          .map((name) => this.folder.remove(name)),
      );
  }

  /**
   * Deletes a whole index that has runs of format 2, since its files hold copies of events that no purge could remove.
   * Those runs go last, so that the next load resumes the deletion after a crash.
   */
  private async removeOutdated(names: readonly string[]): Promise<void> {
    await this.removeUnused(names.filter((name) => !name.endsWith(OUTDATED)));
    await this.folder.sync();
    await this.removeUnused(names.filter((name) => name.endsWith(OUTDATED)));
    await this.folder.sync();
  }

  private async write(header: RunHeader, output: string, content: RunContent): Promise<Run> {
    const { folder, cache } = this;
    const temporary = runName(header) + TEMPORARY;
    const fileBytes = Math.min(LIMITS.indexFileBytes, 2 * folder.segmentBytes);
    const target = { coverage: coverageOf(header), output, fileBytes, compresses: header.awaitsCompression !== true };
    try {
      let files: RunFile[] = [];
      // The temporary manifest exists from the start, so the directory shows which run is being written.
      await folder.write(temporary, async (manifest) => {
        files = filesOf(await content(target));
        const entries = files.map(({ entry }) => entry);
        manifest.write(encodeManifest(header, entries), 0);
      });
      return new Run(header, files);
    } catch (error) {
      for (const name of await folder.list())
        if (name === temporary || isOutput(name, output)) await folder.remove(name);
      throw error;
    }

    function filesOf(written: readonly (FileEntry | RunFile)[]): RunFile[] {
      return written.map((file) => (file instanceof RunFile ? file : new RunFile(folder, file, cache)));
    }
  }
}

/** Whether a file belongs to a run's name, or to the prefix of its files. */
function isOutput(name: string, output: string): boolean {
  return name.startsWith(output) && name.endsWith('.part') === output.endsWith('-');
}

function markName({ name }: Run, through: number): string {
  return `${name}.${through}.purged`;
}

/** The inverse of {@link markName}, or 0 if the file is not a mark of this run. */
function markOf(run: Run, name: string): number {
  const through = Number.parseInt(name.slice(run.name.length + 1), 10);
  return name === markName(run, through) && through > 0 ? through : 0;
}

/** The manifest comes first, so that it is deleted before the files that it lists. */
function namesOf(run: Run): string[] {
  const marks = runName(run) === run.name ? [] : [markName(run, run.purgedThrough)];
  return [run.name, ...marks, ...run.files.map(({ name }) => name)];
}
