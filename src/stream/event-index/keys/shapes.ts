import { ByteSink, ByteSource } from '../../../base/index.ts';
import { isDefaultGlob } from '../../../event/index.ts';
import { KEY_KINDS } from './keys.ts';
import {
  type Coverage,
  type KeyCursor,
  type PartShapes,
  type PostingSink,
  WHOLE_LOG,
  writeRecordPosting,
} from './posting.ts';

/*
 * A tag has one key per type, and the namespaces of one type usually differ only in their ids. Each part of the index
 * notes what they have in common, so that a query by tag and glob skips the keys whose events cannot match.
 */

/** A hash of each component of some namespaces, or `ANY` if they differ. A hash is too short to identify a name. */
export type Shape = number[];

const ANY = 0;
const ANY_DEPTH = -1;
const SLASH = 0x2f;
const HASHES = 1021;
/** Beyond this many components in all, a part keeps no shapes. */
const COMPONENTS_MAX = 4096;
const SHAPES_KEY = String.fromCharCode(KEY_KINDS.shapes);

/** The shapes of the namespaces of a part's tagged events, by the hash of their type. */
export class Shapes implements PartShapes {
  /** One shape per depth. Undefined if the shapes are unknown. */
  private byType: Map<string, Shape[]> | undefined = new Map();
  private components = 0;

  /** Combines the shapes of the memory tables that a run was built from. */
  static async read(cursor: KeyCursor, { after, tail }: Coverage): Promise<Shapes> {
    const shapes = new Shapes();
    let covered = after;
    await cursor.visit(SHAPES_KEY, WHOLE_LOG, false, ({ index, first, bytes, start, end }) => {
      if (first > covered) return false;
      for (const source = new ByteSource(bytes, start); source.position < end;) {
        const typeHash = String.fromCharCode(...source.prefixed());
        shapes.include(
          typeHash,
          Array.from({ length: source.varint() }, () => source.varint()),
        );
      }
      covered = index;
      return true;
    });
    if (covered < tail.index) shapes.byType = undefined;
    return shapes;
  }

  write(sink: PostingSink, { after, tail }: Coverage): void {
    if (this.byType === undefined) return;
    const value = new ByteSink();
    for (const [typeHash, shapes] of this.byType)
      for (const shape of shapes) {
        value.prefixed(Buffer.from(typeHash, 'latin1'));
        for (const number of [shape.length, ...shape]) value.varint(number);
      }
    writeRecordPosting(sink.open(SHAPES_KEY), tail.index, after, value.bytes);
  }

  add(typeHash: string, namespace: string): void {
    if (this.byType === undefined) return;
    for (const shape of this.byType.get(typeHash) ?? []) if (hasShape(namespace, shape)) return;
    this.include(typeHash, shapeOf(namespace));
  }

  mayMatch(typeHash: string, patterns: readonly Shape[]): boolean {
    return this.byType?.get(typeHash)?.some((shape) => patterns.some((pattern) => fits(shape, pattern))) ?? true;
  }

  private include(typeHash: string, shape: Shape): void {
    if (this.byType === undefined) return;
    const shapes = this.byType.get(typeHash) ?? [];
    for (const known of shapes) {
      if (known.length !== shape.length) continue;
      for (let at = 0; at < known.length; at++) if (known[at] !== shape[at]) known[at] = ANY;
      return;
    }
    this.byType.set(typeHash, [...shapes, shape]);
    this.components += shape.length;
    if (this.components > COMPONENTS_MAX) this.byType = undefined;
  }
}

function shapeOf(namespace: string): Shape {
  return namespace.split('/').map((component) => hashOf(component, 0, component.length));
}

/** Does not hash the ids, which make up most of a name. */
function hasShape(namespace: string, shape: Shape): boolean {
  let start = 0;
  for (const hash of shape) {
    let end = start;
    while (end < namespace.length && namespace.charCodeAt(end) !== SLASH) end++;
    if (start > namespace.length || (hash !== ANY && hash !== hashOf(namespace, start, end))) return false;
    start = end + 1;
  }
  return start > namespace.length;
}

function hashOf(text: string, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (Math.imul(hash, 31) + text.charCodeAt(at)) | 0;
  return 1 + ((hash >>> 0) % HASHES);
}

export function shapeOfGlob(glob: string): Shape {
  // A character class may contain a slash, and the default glob also matches names without a leading slash.
  if (glob.includes('[') || isDefaultGlob(glob)) return [ANY_DEPTH];
  const components = glob.split('/');
  return shapeOf(glob).map((hash, at) => {
    const component = components[at] ?? '';
    if (component === '**') return ANY_DEPTH;
    return component.includes('*') || component.includes('?') ? ANY : hash;
  });
}

/** Compares the components before the first `**` and after the last. */
function fits(shape: Shape, pattern: Shape): boolean {
  const first = pattern.indexOf(ANY_DEPTH);
  const last = pattern.lastIndexOf(ANY_DEPTH);
  if (first === -1 && shape.length !== pattern.length) return false;
  return pattern.every((wanted, at) => {
    if (wanted === ANY || (at >= first && at <= last)) return true;
    const found = shape[at < first ? at : at + shape.length - pattern.length];
    return found === ANY || found === wanted;
  });
}
