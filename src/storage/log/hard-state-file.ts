import { assert, term } from '../../base/index.ts';
import type { HardState } from '../../raft/index.ts';
import { type Disk, TwoSlotFile } from '../disk/index.ts';

/** The contents of the `hard-state` file. */
export interface StoredHardState extends HardState {
  /** The last boot that opened the file, or 0 if none has. Used to detect an outdated copy. */
  readonly boot: number;
  /**
   * The marker file's sequence number at the time when `boot` was written to the marker. Releases before 0.3.0 drop
   * this field at startup.
   */
  readonly markerSequence?: number | undefined;
  /** The replica id. It is stored with the vote, so that a replica cannot lose one and keep the other. */
  readonly replica?: number | undefined;
}

/**
 * Stores a Raft group's term and vote. Both slots are written before any message depends on them. Otherwise one corrupt
 * sector could make the node forget its vote and vote again in the same term.
 */
export class HardStateFile {
  readonly slots: TwoSlotFile<StoredHardState>;

  private constructor(slots: TwoSlotFile<StoredHardState>) {
    this.slots = slots;
  }

  static async create(
    disk: Disk,
    path: string,
    { boot = 0, ...state }: HardState & Partial<StoredHardState> = { term: term(0), vote: undefined },
  ): Promise<void> {
    await TwoSlotFile.create<StoredHardState>(disk, path, { ...state, boot });
  }

  /** Throws DATA_LOSS if the file is missing or both slots are corrupt. */
  static async open(disk: Disk, path: string): Promise<HardStateFile> {
    const slots = await TwoSlotFile.open<StoredHardState>(disk, path);
    try {
      // A crash between the two writes, or later corruption, left only one copy. Restore the second before anything
      // depends on it.
      if (!slots.agreed) await slots.writeBoth(slots.current);
    } catch (error) {
      await slots.close();
      throw error;
    }
    return new HardStateFile(slots);
  }

  get current(): HardState {
    return hardStateOf(this.slots.current);
  }

  get replica(): number | undefined {
    return this.slots.current.replica;
  }

  get stored(): StoredHardState {
    return this.slots.current;
  }

  /** Records the current boot. Resolves when both slots are durable. */
  async stamp(boot: number, markerSequence: number): Promise<void> {
    await this.slots.writeBoth({ boot, markerSequence, ...this.current, replica: this.replica });
  }

  holds({ term: ofState, vote }: HardState): boolean {
    return ofState === this.slots.current.term && vote === this.slots.current.vote;
  }

  /** Resolves when both slots are durable. */
  async write(state: HardState): Promise<void> {
    if (this.holds(state)) return;
    const { term: termNow, vote } = this.current;
    assert(state.term >= termNow, `the term went back from ${termNow} to ${state.term}`);
    assert(
      state.term > termNow || vote === undefined,
      `a second vote in term ${termNow}: cannot change the vote from ${vote} to ${state.vote ?? 'none'}`,
    );
    const { boot, markerSequence } = this.stored;
    await this.slots.writeBoth({ boot, markerSequence, ...state, replica: this.replica });
  }

  reopen(): Promise<void> {
    return this.slots.reopen();
  }

  async close(): Promise<void> {
    await this.slots.close();
  }
}

/** Extracts the term and vote. JSON omits an undefined vote, so this restores the property. */
export function hardStateOf({ term: ofState, vote }: StoredHardState): HardState {
  return { term: ofState, vote };
}
