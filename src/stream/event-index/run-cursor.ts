import { ByteSource } from '../../base/index.js';
import { Block, type Row } from './block.js';
import {
  firstPosting,
  type KeyCursor,
  type KeySummary,
  type Posting,
  type PostingVisitor,
  readPosting,
  type Span,
} from './posting.js';

/** The B-tree of a run. */
interface Tree {
  readonly header: { readonly height: number; readonly rootOffset: number; readonly bytes: number };
  readonly cached: ReadonlyMap<number, Block>;
  load(offset: number, length: number, isLeaf: boolean): Promise<Block>;
}

const NO_ROWS = new Block(Buffer.alloc(2));

/** A position among the rows of a run. */
export class RunCursor implements KeyCursor {
  private readonly tree: Tree;
  private leaf = NO_ROWS;
  private leafOffset = -1;
  /** The current row; -1 before the first row of the run, and `leaf.rows` after the last. */
  private at = 0;
  /** The inner row that points to the previous leaf. */
  private left: { readonly block: Block; readonly at: number } | undefined;

  constructor(tree: Tree) {
    this.tree = tree;
  }

  seek(key: string): Promise<string | undefined> | string | undefined {
    return this.moveTo(key, 0)?.then(() => this.key) ?? this.key;
  }

  async visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> {
    const moving = backwards ? this.moveToLast(key, span.to) : this.moveTo(key, span.from);
    if (moving !== undefined) await moving;
    while (this.isAt(key)) {
      const postings = this.postingsIn(this.leaf.row(this.at));
      for (const posting of backwards ? postings.reverse() : postings) {
        if (backwards ? posting.index < span.from : posting.index > span.to) return;
        if (posting.index >= span.from && posting.index <= span.to && !visitor(posting)) return;
      }
      const stepping = backwards ? this.stepBack() : this.stepForward();
      if (stepping !== undefined) await stepping;
    }
  }

  /** Reads only the first and the last row, because each row stores how many events precede it. */
  async summarize(key: string, span: Span): Promise<KeySummary | undefined> {
    const oldest = await this.edge(key, span, false);
    const newest = oldest && (await this.edge(key, span, true));
    if (oldest === undefined || newest === undefined) return undefined;
    const count = newest.eventsBefore + newest.posting.count - oldest.eventsBefore;
    return { count, oldest: oldest.posting, newest: newest.posting };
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
    for (const { index, count } of this.postingsIn(row)) if (index < posting.index) eventsBefore += count;
    return { posting, eventsBefore };
  }

  private get key(): string | undefined {
    return this.at < this.leaf.rows ? this.leaf.key(this.at) : undefined;
  }

  private isAt(key: string): boolean {
    return this.at >= 0 && this.at < this.leaf.rows && this.leaf.compareKey(this.at, key) === 0;
  }

  private postingsIn({ start, end }: Row): Posting[] {
    const source = new ByteSource(this.leaf.bytes, start);
    const postings: Posting[] = [];
    while (source.position < end) postings.push(readPosting(source));
    return postings;
  }

  /** Moves to the first row at or after a key and log index. Returns a promise if that may be in another leaf. */
  private moveTo(key: string, index: number): Promise<void> | undefined {
    this.at = this.leaf.lowerBound(key, index);
    return this.at > 0 && this.at < this.leaf.rows ? undefined : this.descend(key, index);
  }

  /** Moves to the last row that can hold a posting of the key up to `index`. */
  private async moveToLast(key: string, index: number): Promise<void> {
    await this.moveTo(key, index);
    if (!this.isAt(key)) await this.stepBack();
  }

  private stepForward(): Promise<void> | undefined {
    const { leaf, at } = this;
    return ++this.at < leaf.rows ? undefined : this.descend(leaf.key(at), leaf.row(at).index + 1);
  }

  private stepBack(): Promise<void> | undefined {
    if (--this.at >= 0 || this.left === undefined) return undefined;
    const { block, at } = this.left;
    return this.descend(block.key(at), block.row(at).index);
  }

  private async descend(key: string, index: number): Promise<void> {
    const { tree } = this;
    let offset = tree.header.rootOffset;
    let length = tree.header.bytes - offset;
    this.left = undefined;
    for (let { height } = tree.header; height > 0; height--) {
      const block = tree.cached.get(offset) ?? (await tree.load(offset, length, false));
      const at = Math.min(block.lowerBound(key, index), block.rows - 1);
      if (at > 0) this.left = { block, at: at - 1 };
      ({ offset, count: length } = block.row(at));
    }
    if (offset !== this.leafOffset) this.leaf = tree.cached.get(offset) ?? (await tree.load(offset, length, true));
    this.leafOffset = offset;
    this.at = this.leaf.lowerBound(key, index);
  }
}
