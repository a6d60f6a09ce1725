/** The null value for row numbers. */
export const NO_ROW = -1;

/** The number of columns in a row. The last column links to another row. */
const COLUMNS = 8;
const LINK = COLUMNS - 1;

/** Rows of eight numbers (64 bytes) in one typed array, which the garbage collector does not have to traverse. */
export class NumberRows {
  private cells = new Float64Array(16 * COLUMNS);
  private used = 0;
  /** The head of the free list. */
  private firstFree = NO_ROW;

  /** The number of rows allocated so far, including released ones. */
  get usedRows(): number {
    return this.used;
  }

  get(row: number, column: number): number {
    return this.cells[row * COLUMNS + column] ?? Number.NaN;
  }

  set(row: number, column: number, value: number): void {
    this.cells[row * COLUMNS + column] = value;
  }

  /** Allocates a row without clearing it. */
  allocate(): number {
    const free = this.firstFree;
    if (free !== NO_ROW) {
      this.firstFree = this.get(free, LINK);
      return free;
    }
    if ((this.used + 1) * COLUMNS > this.cells.length) {
      const larger = new Float64Array(this.cells.length * 2);
      larger.set(this.cells);
      this.cells = larger;
    }
    return this.used++;
  }

  /** Releases the linked rows from `first` to `last`. */
  release(first: number, last = first): void {
    this.set(last, LINK, this.firstFree);
    this.firstFree = first;
  }

  /** Returns a read-only copy that later changes do not affect. */
  copyToRead(): NumberRows {
    const copy = new NumberRows();
    copy.cells = this.cells.slice(0, this.used * COLUMNS);
    return copy;
  }
}

/** The initial number of slots. The capacity is always a power of two. */
const FIRST_CAPACITY = 32;

/**
 * Maps producer ids to rows, using open addressing in typed arrays. With tens of thousands of 53-bit ids, a Map is ten
 * times slower, mostly in pauses when it grows, and allocates an object for each id.
 */
export class ProducerRows {
  private ids = new Float64Array(FIRST_CAPACITY);
  private rows = new Int32Array(FIRST_CAPACITY).fill(NO_ROW);
  private count = 0;

  get size(): number {
    return this.count;
  }

  /** Returns NO_ROW if the id is unknown. */
  get(id: number): number {
    return this.rowIn(this.slotOf(id));
  }

  /** The id must not be in the table yet. */
  add(id: number, row: number): void {
    // Keep the table at most half full, so that probe sequences stay short.
    if (2 * (this.count + 1) > this.rows.length) this.grow();
    this.put(this.slotOf(id), id, row);
    this.count++;
  }

  delete(id: number): void {
    let free = this.slotOf(id);
    if (this.rowIn(free) === NO_ROW) return;
    this.count--;
    // Shift later entries back, unless that would move one before its home slot.
    for (let place = this.after(free); this.rowIn(place) !== NO_ROW; place = this.after(place)) {
      const other = this.idIn(place);
      if (this.distance(this.homeSlotOf(other), place) < this.distance(free, place)) continue;
      this.put(free, other, this.rowIn(place));
      free = place;
    }
    this.rows[free] = NO_ROW;
  }

  private grow(): void {
    const { ids, rows } = this;
    this.ids = new Float64Array(2 * ids.length);
    this.rows = new Int32Array(2 * rows.length).fill(NO_ROW);
    for (let place = 0; place < rows.length; place++) {
      const id = ids[place] ?? 0;
      const row = rows[place] ?? NO_ROW;
      if (row !== NO_ROW) this.put(this.slotOf(id), id, row);
    }
  }

  private put(place: number, id: number, row: number): void {
    this.ids[place] = id;
    this.rows[place] = row;
  }

  /** The slot that holds an id, or the free slot in which it would be inserted. */
  private slotOf(id: number): number {
    let place = this.homeSlotOf(id);
    while (this.rowIn(place) !== NO_ROW && this.idIn(place) !== id) place = this.after(place);
    return place;
  }

  /** The id's home slot. The hash mixes all bits, because clients choose the ids and some use sequential ones. */
  private homeSlotOf(id: number): number {
    const low = id >>> 0;
    let hash = low ^ Math.imul((id - low) / 2 ** 32, 0x9e3779b1);
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
    return (hash ^ (hash >>> 16)) & (this.rows.length - 1);
  }

  private after(place: number): number {
    return (place + 1) & (this.rows.length - 1);
  }

  private distance(from: number, to: number): number {
    return (to - from) & (this.rows.length - 1);
  }

  private rowIn(place: number): number {
    return this.rows[place] ?? NO_ROW;
  }

  private idIn(place: number): number {
    return this.ids[place] ?? 0;
  }
}
