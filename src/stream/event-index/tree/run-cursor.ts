import { ByteSource } from '../../../base/index.ts';
import {
  firstPosting,
  type KeyCursor,
  type KeySummary,
  nextPosting,
  type Posting,
  type PostingVisitor,
  type Span,
} from '../keys/posting.ts';
import { Block, type Row } from './block.ts';
import { lowerBound } from './entries.ts';

/** The B-tree of a file. */
interface Tree {
  readonly entry: { readonly height: number; readonly rootOffset: number; readonly bytes: number };
  block(offset: number, length: number, isLeaf: boolean): Block | Promise<Block>;
}

const NO_ROWS = new Block(Buffer.alloc(4));

/**
 * A position among the rows of one file of a run. Its moves return a promise only if they wait for the disk. They then
 * continue in a bound method, because a closure would make every call allocate its variables.
 */
export class RunCursor implements KeyCursor {
  private readonly tree: Tree;
  private leaf = NO_ROWS;
  private leafOffset = -1;
  /** The current row; -1 before the first row of the leaf, and `leaf.rows` after the last. */
  private at = 0;
  /** The inner row that points to the previous leaf. */
  private left: { readonly block: Block; readonly at: number } | undefined;

  constructor(tree: Tree) {
    this.tree = tree;
  }

  seek(key: string): Promise<string | undefined> | string | undefined {
    return this.moveTo(key, 0)?.then(() => this.key) ?? this.key;
  }

  visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> | undefined {
    const moving = backwards ? this.moveToLast(key, span.to) : this.moveTo(key, span.from);
    if (moving === undefined) return this.walk(key, span, backwards, visitor);
    return moving.then(this.walk.bind(this, key, span, backwards, visitor));
  }

  /** Reads only the first and the last row, because each row stores how many events precede it. */
  async summarize(key: string, span: Span): Promise<KeySummary | undefined> {
    const oldest = await this.edge(key, span, false);
    const newest = oldest && (await this.edge(key, span, true));
    if (oldest === undefined || newest === undefined) return undefined;
    const count = newest.eventsBefore + newest.posting.count - oldest.eventsBefore;
    return { count, oldest: oldest.posting, newest: newest.posting };
  }

  private walk(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> | undefined {
    while (this.isAt(key)) {
      const row = this.leaf.row(this.at);
      const wantsMore = backwards
        ? this.visitBackwards(key, row, span, visitor)
        : this.visitRow(key, row, span, visitor);
      if (!wantsMore) return undefined;
      const stepping = backwards ? this.stepBack(key) : this.stepForward(key);
      if (stepping !== undefined) return stepping.then(this.walk.bind(this, key, span, backwards, visitor));
    }
    return undefined;
  }

  private async edge(
    key: string,
    span: Span,
    backwards: boolean,
  ): Promise<{ posting: Posting; eventsBefore: number } | undefined> {
    const posting = await firstPosting(this, key, span, backwards);
    if (posting === undefined) return undefined;
    const row = this.leaf.row(this.at);
    let eventsBefore = row.offset;
    this.visitRow(key, row, { from: 0, to: posting.index - 1 }, ({ count }) => {
      eventsBefore += count;
      return true;
    });
    return { posting, eventsBefore };
  }

  private get key(): string | undefined {
    return this.at < this.leaf.rows ? this.leaf.key(this.at) : this.leaf.nextKey;
  }

  private isAt(key: string): boolean {
    return this.at >= 0 && this.at < this.leaf.rows && this.leaf.compareKey(this.at, key) === 0;
  }

  /** Returns false if the span or the visitor ends within the row. */
  private visitRow(key: string, { start, end }: Row, span: Span, visitor: PostingVisitor): boolean {
    const { bytes } = this.leaf;
    for (const source = new ByteSource(bytes, start); source.position < end;) {
      const posting = nextPosting(key, bytes, source);
      if (posting.index > span.to || (posting.index >= span.from && !visitor(posting))) return false;
    }
    return true;
  }

  private visitBackwards(key: string, row: Row, span: Span, visitor: PostingVisitor): boolean {
    const postings: Posting[] = [];
    this.visitRow(key, row, { from: 0, to: span.to }, (posting) => {
      postings.push(posting);
      return true;
    });
    return postings.reverse().every((posting) => posting.index >= span.from && visitor(posting));
  }

  /** Moves to the first row at or after a key and log index, or to a leaf's end if that row has a greater key. */
  private moveTo(key: string, index: number): Promise<void> | undefined {
    this.at = lowerBound(this.leaf, key, index, this.at);
    return this.isInLeaf(key) ? undefined : this.descend(key, index);
  }

  /** Whether a search for `key` in the current leaf has found the same position as a search from the root would. */
  private isInLeaf(key: string): boolean {
    const { leaf, at } = this;
    if (leaf.rows === 0) return false;
    if (at === 0) return this.left === undefined || this.left.block.compareKey(this.left.at, key) < 0;
    if (at < leaf.rows) return true;
    const { nextKey } = leaf;
    return nextKey === undefined || nextKey > key;
  }

  /** Moves to the last row that can hold a posting of the key up to `index`. */
  private moveToLast(key: string, index: number): Promise<void> | undefined {
    const settle = (): Promise<void> | undefined => (this.isAt(key) ? undefined : this.stepBack(key));
    return this.moveTo(key, index)?.then(settle) ?? settle();
  }

  /** Enters the next leaf only if the key continues there. */
  private stepForward(key: string): Promise<void> | undefined {
    const { leaf, at } = this;
    return ++this.at < leaf.rows || leaf.nextKey !== key ? undefined : this.descend(key, leaf.row(at).index + 1);
  }

  private stepBack(key: string): Promise<void> | undefined {
    const { left } = this;
    if (--this.at >= 0 || left?.block.compareKey(left.at, key) !== 0) return undefined;
    return this.descend(key, left.block.row(left.at).index);
  }

  private descend(key: string, index: number): Promise<void> | undefined {
    const { height, rootOffset, bytes } = this.tree.entry;
    this.left = undefined;
    return this.enter(key, index, rootOffset, bytes - rootOffset, height);
  }

  private enter(key: string, index: number, offset: number, bytes: number, height: number): Promise<void> | undefined {
    const block = offset === this.leafOffset ? this.leaf : this.tree.block(offset, bytes, height === 0);
    if (block instanceof Promise) return block.then(this.search.bind(this, key, index, offset, height));
    return this.search(key, index, offset, height, block);
  }

  private search(key: string, index: number, offset: number, height: number, block: Block): Promise<void> | undefined {
    const found = lowerBound(block, key, index);
    if (height === 0) return this.arrive(block, offset, found);
    // The sought key is greater than all keys of the file.
    if (found === block.rows && block.compareKey(found - 1, key) < 0) return this.arrive(NO_ROWS, -1, 0);
    const at = Math.min(found, block.rows - 1);
    if (at > 0) this.left = { block, at: at - 1 };
    const child = block.row(at);
    return this.enter(key, index, child.offset, child.count, height - 1);
  }

  private arrive(leaf: Block, offset: number, at: number): undefined {
    this.leaf = leaf;
    this.leafOffset = offset;
    this.at = at;
    return undefined;
  }
}
