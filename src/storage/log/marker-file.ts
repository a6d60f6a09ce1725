import { LIMITS } from '../../base/index.ts';
import type { Timer } from '../../raft-group/index.ts';
import type { TwoSlotFile } from '../disk/index.ts';
import type { DatabaseSettings } from '../segment/index.ts';

/**
 * Records how far a log extends. An fsync per update would double the fsyncs that producers wait for. Updates are
 * therefore written immediately, and share one fsync shortly afterwards.
 */
export class MarkerFile<Content> {
  private readonly slots: TwoSlotFile<Content>;
  private readonly settings: Pick<DatabaseSettings, 'clock' | 'onFailure'>;
  /** Set while updates are waiting for their fsync. */
  private timer: Timer | undefined;
  private syncing: Promise<void> = Promise.resolve();
  private isClosing = false;

  constructor(slots: TwoSlotFile<Content>, settings: MarkerFile<Content>['settings']) {
    this.slots = slots;
    this.settings = settings;
  }

  /** Records that the log has grown, and schedules an fsync. */
  update(content: Content): void {
    this.slots.writeUnsynced(content);
    this.scheduleSync();
  }

  /**
   * Call this before removing records from the log. Writes both slots, because otherwise one corrupt slot could make
   * the log look too short.
   */
  async writeBoth(content: Content): Promise<void> {
    await this.syncing;
    await this.slots.writeBoth(content);
  }

  /** The content of the latest update. */
  get current(): Content {
    return this.slots.current;
  }

  /** If `syncs` is set, fsyncs pending updates first. */
  async close(syncs = false): Promise<void> {
    this.isClosing = true;
    this.timer?.cancel();
    this.timer = undefined;
    await this.syncing;
    try {
      if (syncs) await this.slots.sync();
    } finally {
      await this.slots.close();
    }
  }

  async reopen(): Promise<void> {
    await this.slots.reopen();
    this.isClosing = false;
  }

  private scheduleSync(): void {
    if (this.isClosing) return;
    this.timer ??= this.settings.clock.after(LIMITS.markerSyncMs, () => {
      this.timer = undefined;
      this.syncing = this.sync();
    });
  }

  /** Never rejects, because a failed fsync stops the node. */
  private async sync(): Promise<void> {
    try {
      await this.slots.sync();
    } catch (error) {
      this.settings.onFailure(error);
      return;
    }
    if (!this.slots.isSynced) this.scheduleSync();
  }
}
