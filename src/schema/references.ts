import { isDeepStrictEqual } from 'node:util';
import { isRecord } from '../base/index.ts';
import { excerpt } from '../event/index.ts';
import { below, type Dialect, dialectOf, LISTED, NAMED, type SchemaObject, SINGLE } from './dialects.ts';
import { SchemaError } from './schema-error.ts';

/** The root, or a subschema with an `$id`. References inside it are relative to it. */
interface Resource {
  readonly uri: string;
  readonly root: unknown;
  readonly anchors: Map<string, Located>;
}

/** A part of a schema document. */
export interface Located {
  readonly value: unknown;
  /** A JSON pointer from the root of the document. */
  readonly place: string;
  readonly dialect: Dialect;
  readonly resource: Resource;
}

const ROOT_URI = 'flotilla://schema/';
const URI_LENGTH_MAX = 2048;
const DEFINITIONS: ReadonlySet<string> = new Set([...NAMED, 'dependentSchemas', '$defs', 'definitions']);

/** Resolves references within one document. Nothing is ever fetched. Methods throw {@link SchemaError}. */
export class References {
  readonly root: Located;
  private readonly subschemas = new Map<unknown, Located>();
  /** TypeBox repeats a type with its `$id` wherever it is used, so a URI can have several resources. */
  private readonly resources = new Map<string, Located[]>();
  private readonly unambiguous = new Set<string>();

  constructor(value: unknown) {
    const resource = { uri: ROOT_URI, root: value, anchors: new Map() };
    this.root = this.index({ value, place: '', dialect: 'undeclared', resource });
  }

  child({ value: parent, place, dialect, resource }: Located, key: string): Located {
    const has = typeof parent === 'object' && parent !== null && Object.hasOwn(parent, key);
    const value = has ? (parent as SchemaObject)[key] : undefined;
    return this.subschemas.get(value) ?? { value, place: below(place, key), dialect, resource };
  }

  /** The target of the value of a `$ref`. */
  resolve(reference: Located): Located {
    const { value, place } = reference;
    if (typeof value !== 'string') throw new SchemaError(place, 'must be string');
    const [address, fragment] = split(value);
    const root = this.resourceAt(address, reference);
    const [anchor, ...keys] = fragment.split('/').map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'));
    const pointed = anchor === '' ? keys.reduce((parent, key) => this.child(parent, key), root) : undefined;
    const target = pointed?.value === undefined ? root.resource.anchors.get(fragment) : pointed;
    if (target === undefined) throw new SchemaError(place, `${excerpt(value)} cannot be resolved`);
    return target;
  }

  private resourceAt(address: string, { resource, place }: Located): Located {
    const uri = address === '' ? resource.uri : absolute(address, resource.uri);
    if (uri === resource.uri) return this.subschemas.get(resource.root) ?? this.root;
    const [first, ...others] = this.resources.get(uri) ?? [];
    if (first === undefined)
      throw new SchemaError(place, `${excerpt(address)} is another document: copy the referenced schema into "$defs"`);
    if (!this.unambiguous.has(uri) && others.some((other) => !isDeepStrictEqual(other.value, first.value)))
      throw new SchemaError(place, `${excerpt(address)} is the "$id" of several different schemas`);
    this.unambiguous.add(uri);
    return first;
  }

  private index(found: Located): Located {
    const { value } = found;
    if (!isRecord(value)) return found;
    const located = this.identify(found, value);
    this.subschemas.set(value, located);
    for (const [keyword, content] of Object.entries(value)) {
      const isList = Array.isArray(content) && (LISTED.has(keyword) || keyword === 'items');
      if (isList || (DEFINITIONS.has(keyword) && isRecord(content))) {
        const container = this.child(located, keyword);
        for (const key of Object.keys(content)) this.index(this.child(container, key));
      } else if (SINGLE.has(keyword)) this.index(this.child(located, keyword));
    }
    return located;
  }

  private identify({ place, ...outer }: Located, schema: SchemaObject): Located {
    const dialect = dialectOf(schema, outer.dialect, place);
    const { $id: id, $anchor: anchor, $dynamicAnchor: dynamicAnchor } = schema;
    const hasId = typeof id === 'string' && !(dialect === 'draft-07' && '$ref' in schema && place !== '');
    const [address, fragment] = split(hasId ? id : '');
    const resource: Resource =
      address === ''
        ? outer.resource
        : { uri: absolute(address, outer.resource.uri), root: schema, anchors: new Map() };
    const located = { value: schema, place, dialect, resource };
    if (address !== '') {
      if (place !== '' && resource.uri.length + outer.resource.uri.length > URI_LENGTH_MAX)
        throw new SchemaError(`${place}/$id`, `it is longer than ${URI_LENGTH_MAX} characters with its base`);
      this.resources.getOrInsert(resource.uri, []).push(located);
    }
    for (const name of [fragment, anchor, dynamicAnchor])
      if (typeof name === 'string' && name !== '') resource.anchors.set(name, located);
    return located;
  }
}

function split(uri: string): readonly [address: string, fragment: string] {
  const [address = '', fragment = ''] = uri.split(/#(.*)/s, 2);
  try {
    return [address, decodeURIComponent(fragment)];
  } catch {
    // Some generators do not escape the names of definitions.
    return [address, fragment];
  }
}

/** A URN cannot be a base, so a relative name below one stays as it is. */
function absolute(address: string, base: string): string {
  try {
    return new URL(address, base).href;
  } catch {
    return address;
  }
}
