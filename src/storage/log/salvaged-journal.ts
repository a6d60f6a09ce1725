import { viewOf } from '../../base/index.ts';
import type { Boots } from '../directory/index.ts';
import { type Disk, readSlots } from '../disk/index.ts';
import {
  describeOutdatedJournal,
  ENTRY_HEADER_BYTES,
  entriesOf,
  FRAME_HEADER_BYTES,
  frameAt,
  hasSaltOf,
  type JournalEntry,
  type JournalMarker,
  journalMarkerPath,
  journalPath,
} from './journal-file.ts';

/** The readable parts of a corrupt journal. */
export interface SalvagedJournal {
  /** The frames in write order. The entries of a corrupt frame are unverified, so any of their bytes may be wrong. */
  readonly frames: readonly { readonly entries: readonly JournalEntry[]; readonly isIntact: boolean }[];
  /** True if the frames cover the journal's whole known length. */
  readonly isComplete: boolean;
}

/** Reads a journal past its corrupt frames, without changing it. */
export async function salvageJournal(disk: Disk, groupsPath: string, boots?: Boots): Promise<SalvagedJournal> {
  const content = await disk.readFile(journalPath(groupsPath));
  if (content === undefined) return { frames: [], isComplete: false };
  const stored = (await readSlots<JournalMarker>(disk, journalMarkerPath(groupsPath)))?.newest;
  const marker = stored !== undefined && describeOutdatedJournal(stored, boots) === undefined ? stored : undefined;
  const knownBytes = marker?.bytes;
  const frames: SalvagedJournal['frames'][number][] = [];
  let isComplete = knownBytes !== undefined && knownBytes <= content.byteLength;
  // Beyond the known length, only the salt distinguishes current frames from those written before a rewind.
  let reference = knownBytes === undefined ? 0 : undefined;
  const limit = Math.min(knownBytes ?? content.byteLength, content.byteLength);
  for (let offset = 0; ;) {
    const frame = frameAt(content, offset, reference ?? (offset < limit ? offset : 0));
    if (frame !== undefined) {
      frames.push({ entries: [...entriesOf(frame)], isIntact: true });
      isComplete &&= marker !== undefined && hasSaltOf(marker, content, offset);
      reference ??= offset;
      offset += FRAME_HEADER_BYTES + frame.byteLength;
      continue;
    }
    const next = nextFrame(content, offset, limit, reference);
    if (offset >= limit || (knownBytes === undefined && next === limit)) return { frames, isComplete };
    const entries = [...entriesOf(content.subarray(offset + FRAME_HEADER_BYTES, next))];
    frames.push({ entries: entries.filter(({ bytes }) => bytes.byteLength > 0), isIntact: false });
    isComplete &&= entries.every(({ bytes }) => bytes.byteLength > 0);
    offset = next;
  }
}

function nextFrame(content: Uint8Array, after: number, limit: number, reference: number | undefined): number {
  const view = viewOf(content);
  for (let offset = after + 1; offset + FRAME_HEADER_BYTES + ENTRY_HEADER_BYTES <= limit; offset++) {
    // Rule out most offsets without a checksum: a Raft group id has no high bits, and the first entry fits its frame.
    const entry = offset + FRAME_HEADER_BYTES;
    if (view.getUint32(entry + 4, true) !== 0 || view.getUint32(entry + 8, true) >= view.getUint32(offset, true))
      continue;
    if (frameAt(content, offset, reference ?? offset) !== undefined) return offset;
  }
  return limit;
}
