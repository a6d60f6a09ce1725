import { LRUCache } from 'lru-cache';
/** The claim of the one load that replays a long history, and then saves a snapshot for the others. */
export interface ReplayClaim {
  /** Postpones the end of the claim, because the replay has made progress. */
  renew(): void;
  release(): void;
}

const REMEMBERED_MAX = 64;

/**
 * The long replays that a client is running. After an erasure, a restore or a new snapshot version, every load of a
 * busy aggregate would otherwise replay all of it. Waiting loads get nothing from the replay itself. They read again,
 * so the node decides whether its snapshot is valid for them.
 */
export class LongReplays {
  /** The number of claims that have ended. */
  endings = 0;
  private readonly running = new Map<string, Promise<void>>();
  /** The value of `endings` after each of the latest claims. */
  private readonly ended = new LRUCache<string, number>({ max: REMEMBERED_MAX });

  hasEndedSince(id: string, endings: number): boolean {
    return (this.ended.get(id) ?? 0) > endings;
  }

  /** If a replay has this id, returns a promise that resolves when its claim ends, for whatever reason. */
  endOf(id: string): Promise<void> | undefined {
    return this.running.size === 0 ? undefined : this.running.get(id);
  }

  /** The id must be free. The claim ends after `stallMs` without a renewal, so a replay that hangs blocks no other. */
  claim(id: string, stallMs: number): ReplayClaim {
    let timer: NodeJS.Timeout | undefined;
    const { promise: ended, resolve: wake } = Promise.withResolvers<void>();
    const isHeld = (): boolean => this.running.get(id) === ended;
    const release = (): void => {
      clearTimeout(timer);
      if (isHeld() && this.running.delete(id)) this.ended.set(id, ++this.endings);
      wake();
    };
    const renew = (): void => {
      clearTimeout(timer);
      if (isHeld()) timer = setTimeout(release, stallMs);
    };
    this.running.set(id, ended);
    renew();
    return { renew, release };
  }
}
