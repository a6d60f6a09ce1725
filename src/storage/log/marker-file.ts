import { LIMITS } from '../../base/index.js';
import type { Timer } from '../../raft-group/index.js';
import type { TwoSlotFile } from '../disk/index.js';
import type { DatabaseSettings } from '../segment/index.js';

/**
 * Says how far a log reaches. An fsync of its own for each write of the log would double their number, and the disk is
 * what producers wait for: so it is noted at once, and has one fsync soon after, for all notes since the last.
 */
export class MarkerFile<Content> {
  private readonly slots: TwoSlotFile<Content>;
  private readonly settings: Pick<DatabaseSettings, 'clock' | 'onFailure'>;
  /** Set while notes wait for their fsync. */
  private timer: Timer | undefined;
  private syncing: Promise<void> = Promise.resolve();
  private isClosing = false;

  constructor(slots: TwoSlotFile<Content>, settings: MarkerFile<Content>['settings']) {
    this.slots = slots;
    this.settings = settings;
  }

  /** The log has grown. */
  note(content: Content): void {
    this.slots.note(content);
    this.planSync();
  }

  /** Before the log loses records. Both slots: with only one, damage to it would make the log look too short. */
  async writeBoth(content: Content): Promise<void> {
    await this.syncing;
    await this.slots.writeBoth(content);
  }

  /** The content that was noted or written last. */
  get current(): Content {
    return this.slots.current;
  }

  /** `syncs`: makes pending notes durable first. */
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

  private planSync(): void {
    if (this.isClosing) return;
    this.timer ??= this.settings.clock.after(LIMITS.markerSyncMs, () => {
      this.timer = undefined;
      this.syncing = this.sync();
    });
  }

  /** Never rejects: a failed fsync stops the node. */
  private async sync(): Promise<void> {
    try {
      await this.slots.sync();
    } catch (error) {
      this.settings.onFailure(error);
      return;
    }
    if (!this.slots.isSynced) this.planSync();
  }
}
