import { assert, term } from '../../base/index.js';
import type { HardState } from '../../raft/index.js';
import { type Disk, TwoSlotFile } from '../disk/index.js';

/** What the file holds. */
export interface StoredHardState extends HardState {
  /** The start of the node that opened it last, 0 before the first: tells an older copy of the file, put back. */
  readonly boot: number;
  /** The slot sequence at which that start stamped the marker. Releases before 0.3.0 drop it when they start. */
  readonly markerSequence?: number | undefined;
  /** The replica id. It is stored with the vote, so that a replica cannot lose one and keep the other. */
  readonly replica?: number | undefined;
}

/**
 * Term and vote of one group. Both slots carry the same state before a promise
 * leaves: with only one of them, a single damaged sector would make the node
 * forget a vote and give another in the same term.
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

  /** Throws DATA_LOSS where the state is not there any more. */
  static async open(disk: Disk, path: string): Promise<HardStateFile> {
    const slots = await TwoSlotFile.open<StoredHardState>(disk, path);
    try {
      // A crash between the two writes, or damage since, left one copy: make it two again before anything depends on
      // it.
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

  /** Notes the start that has opened it now. Resolves when both copies are durable. */
  async stamp(boot: number, markerSequence: number): Promise<void> {
    await this.slots.writeBoth({ boot, markerSequence, ...this.current, replica: this.replica });
  }

  holds({ term: ofState, vote }: HardState): boolean {
    return ofState === this.slots.current.term && vote === this.slots.current.vote;
  }

  /** Resolves when both copies are durable. */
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

/** JSON leaves out a vote that was not given. */
export function hardStateOf({ term: ofState, vote }: StoredHardState): HardState {
  return { term: ofState, vote };
}
