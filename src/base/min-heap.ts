/** A binary min-heap. Equal values are returned in no particular order. */
export class MinHeap<Value> {
  private readonly values: Value[] = [];
  private readonly compare: (left: Value, right: Value) => number;

  constructor(compare: (left: Value, right: Value) => number) {
    this.compare = compare;
  }

  get min(): Value | undefined {
    return this.values[0];
  }

  push(value: Value): void {
    const { values } = this;
    let at = values.length;
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      const above = values[parent];
      if (above === undefined || this.compare(value, above) >= 0) break;
      values[at] = above;
      at = parent;
    }
    values[at] = value;
  }

  pop(): Value | undefined {
    const { values } = this;
    const least = values[0];
    const moved = values.pop();
    if (moved === undefined || values.length === 0) return least;
    let at = 0;
    for (;;) {
      const child = this.lesserOf(2 * at + 1, 2 * at + 2);
      const below = values[child];
      if (below === undefined || this.compare(moved, below) <= 0) break;
      values[at] = below;
      at = child;
    }
    values[at] = moved;
    return least;
  }

  private lesserOf(left: number, right: number): number {
    const one = this.values[left];
    const other = this.values[right];
    return one !== undefined && other !== undefined && this.compare(other, one) < 0 ? right : left;
  }
}
