import { LIMITS } from '../../../base/index.ts';
import { Block, CHECKSUM_BYTES } from './block.ts';
import type { BlockCache } from './run-file.ts';

/** The memory overhead of a cached block's JavaScript objects. */
const BLOCK_OVERHEAD_BYTES = 300;
/**
 * The largest block that is cached. A larger leaf holds the copy of one large event, and would evict many other blocks.
 */
const BLOCK_BYTES_MAX = 64 * 1024;

/** The number of recently read leaves that are remembered. */
const SEEN_LEAVES = 1024;

interface Place {
  readonly cached: Map<number, Block>;
  readonly offset: number;
}

/** Evicts blocks in the order in which they were added. */
class BlockQueue {
  bytes = 0;
  private readonly places = new Map<Block, Place>();

  add(block: Block, place: Place, limitBytes: number): void {
    place.cached.set(place.offset, block);
    this.places.set(block, place);
    this.bytes += sizeOf(block);
    if (this.bytes <= limitBytes) return;
    // Evict many at once, because finding the oldest entry of a Map skips all deleted ones.
    for (const oldest of this.places.keys()) {
      if (this.bytes <= (15 / 16) * limitBytes) return;
      this.delete(oldest);
    }
  }

  delete(block: Block): void {
    const place = this.places.get(block);
    if (place === undefined) return;
    place.cached.delete(place.offset);
    this.places.delete(block);
    this.bytes -= sizeOf(block);
  }
}

/**
 * The cached blocks of all runs on a node. Leaves have a separate limit, so that they cannot evict the inner blocks
 * that every lookup needs. A leaf is cached only if it is read twice in a short time. Random reads rely on the
 * operating system's page cache, because garbage collecting an evicted leaf costs more than reading it.
 */
export class BlockQueues implements BlockCache {
  private readonly inner = new BlockQueue();
  private readonly leaves = new BlockQueue();
  /** A hash table of the offsets of recently read leaves. */
  private readonly seen = new Int32Array(SEEN_LEAVES);

  get bytes(): number {
    return this.inner.bytes + this.leaves.bytes;
  }

  keep(cached: Map<number, Block>, offset: number, block: Block, isLeaf: boolean): void {
    if (!isLeaf) this.inner.add(withOwnMemory(block), { cached, offset }, LIMITS.indexCacheBytes);
    else if (this.isRepeated(offset) && block.bytes.byteLength <= BLOCK_BYTES_MAX)
      this.leaves.add(withOwnMemory(block), { cached, offset }, LIMITS.indexLeafCacheBytes);
  }

  private isRepeated(offset: number): boolean {
    const slot = (Math.imul(offset, 0x9e3779b1) >>> 16) % SEEN_LEAVES;
    const previous = this.seen[slot];
    this.seen[slot] = offset;
    return previous === this.seen[slot];
  }

  /** Evicts all blocks of one file. */
  evict(cached: Map<number, Block>): void {
    for (const block of cached.values()) for (const queue of [this.inner, this.leaves]) queue.delete(block);
  }
}

/** A block can be a view that would retain a much larger buffer, such as the pool that small buffers share. */
function withOwnMemory(block: Block): Block {
  const { bytes } = block;
  // A block that was read by itself is followed only by its encoding and its checksum.
  if (bytes.buffer.byteLength <= bytes.byteLength + 1 + CHECKSUM_BYTES) return block;
  const copy = Buffer.allocUnsafeSlow(bytes.byteLength);
  bytes.copy(copy);
  return new Block(copy);
}

function sizeOf({ bytes }: Block): number {
  return bytes.buffer.byteLength + BLOCK_OVERHEAD_BYTES;
}
