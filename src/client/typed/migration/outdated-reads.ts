import { LIMITS } from '../../../base/index.js';
import { definitionsByGlob } from '../../admin/recorded-definitions.js';
import type { ClientContext } from '../../connection/client-context.js';
import { readEach } from '../../connection/resumable-read.js';
import type { TagRead, TagReads } from '../../connection/tag-reads.js';
import { tagsIn } from '../../options/tag-terms.js';
import { warnOnce } from '../../options/warnings.js';
import { EventRead } from '../../read/event-read.js';

/**
 * A condition with `after` does not see a tag that an earlier event got after the caller's read. Nothing else makes
 * the same range of ids return more events, so repeating that read detects it.
 */
export class OutdatedReads implements TagReads {
  /** Hidden from `JSON.stringify(client)`, because the context refers back to this object. */
  readonly #context: ClientContext;
  /** The latest read of each tag that the client has recently selected by. */
  private readonly latest = new Map<string, TagRead>();
  private readonly unchecked = new Set<TagRead>();
  private timer: NodeJS.Timeout | undefined;
  private checking: Promise<void> | undefined;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  remember(terms: unknown, read: TagRead): void {
    const { latest } = this;
    for (const tag of tagsIn(terms)) {
      latest.delete(tag);
      if (latest.set(tag, read).size > LIMITS.rememberedTagReads) latest.delete(latest.keys().next().value ?? tag);
    }
  }

  addCondition(expectNone: unknown): void {
    for (const read of tagsIn(expectNone).flatMap((tag) => this.latest.get(tag) ?? [])) {
      if (!read.complete || read.endId === '') continue;
      if (this.unchecked.size < LIMITS.rememberedTagReads) this.unchecked.add(read);
      this.defer();
    }
  }

  check(): Promise<void> | undefined {
    return this.checking?.then(() => this.start()) ?? this.start();
  }

  private defer(): void {
    this.timer ??= setTimeout(() => void this.start(), LIMITS.tagCheckDelayMs).unref();
  }

  private start(): Promise<void> | undefined {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.unchecked.size > 0)
      this.checking ??= this.compare().then(() => {
        this.checking = undefined;
        if (this.unchecked.size > 0) this.defer();
      });
    return this.checking;
  }

  private async compare(): Promise<void> {
    const reads = [...this.unchecked];
    this.unchecked.clear();
    try {
      const now = new EventRead(this.#context, { backwards: true, limit: 1, consistency: 'confirmed' });
      await readEach(this.#context, now, () => true);
      // Only reads of an earlier generation can have missed an added tag. An erasure starts a generation too.
      const older = reads.filter(({ erasureGeneration }) => erasureGeneration !== now.erasureGeneration);
      if (older.length === 0) return;
      const definitions = [...(await definitionsByGlob(this.#context)).values()];
      const hasAddedTags = definitions.some(({ tags }) => tags.some(({ addedThrough }) => addedThrough !== ''));
      for (const read of older) {
        if (hasAddedTags) await this.repeat(read);
        read.erasureGeneration = now.erasureGeneration;
      }
    } catch {
      // Ignore the failure, because the application's own calls report an unavailable cluster.
    }
  }

  private async repeat({ initialRequest, endId, count }: TagRead): Promise<void> {
    const context = this.#context;
    const endAt = initialRequest.endAt || (initialRequest.endBefore === '' ? endId : '');
    const again = new EventRead(context, {}, { ...initialRequest, endAt });
    let found = 0;
    await readEach(context, again, (events) => {
      found += events.filter(({ id }) => id <= endId).length;
    });
    if (found <= count) return;
    warnOnce(
      'FLOTILLA_MISSING_TAGS',
      `migrate() added a tag to events of the stream "${context.stream}" after a read by that tag, so an append with ` +
        'expectNone and after may have missed them; let migrate() finish first, or use an aggregate, which restarts',
      `outdated ${context.incarnation.first}`,
    );
  }
}
