import { FlotillaError } from '../../base/index.ts';
import { type Bucket, HistoryObjects } from './history-objects.ts';
import { loadView } from './history-view.ts';
import { isBlank } from './succession.ts';

/** The histories under a URL that hold data, but neither replace this cluster's nor are replaced by it. */
export class UnrelatedHistories {
  ids: readonly string[] = [];
  private readonly bucket: Bucket;
  /** Those that were seen to have data. They are not read again. */
  private filled: ReadonlySet<string> = new Set();

  constructor(bucket: Bucket) {
    this.bucket = bucket;
  }

  async update(candidates: readonly string[]): Promise<void> {
    const filled = new Set<string>();
    const unreadable: string[] = [];
    for (const id of candidates)
      try {
        if (await this.hasData(new HistoryObjects(this.bucket, id))) filled.add(id);
      } catch (error) {
        // Only note an unreadable history. It may use another key, which must not stop this cluster's maintenance.
        if (!(error instanceof FlotillaError)) throw error;
        unreadable.push(id);
      }
    this.filled = filled;
    this.ids = [...filled, ...unreadable];
  }

  private async hasData(objects: HistoryObjects): Promise<boolean> {
    // Some servers keep listing a folder whose objects were deleted.
    if (this.filled.has(objects.id)) return (await objects.list('log')).length > 0;
    const view = await loadView(objects);
    const { catalogues, lost } = view.state;
    return catalogues.length + lost.length + view.skipped.length > 0 && !(await isBlank({ objects, view }));
  }
}
