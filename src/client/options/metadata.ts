/** The forms of an event's metadata that can be read as a Map and also survive JSON. */

export type Metadata = ReadonlyMap<string, string>;
type MetadataRecord = Readonly<Record<string, string>>;

const TO_JSON: PropertyDescriptor = {
  value(this: Metadata): MetadataRecord {
    return Object.fromEntries(this);
  },
};

/**
 * Makes JSON write this Map as an object. Unlike a subclass, the result still equals a built-in Map in a deep
 * comparison, and can be part of a snapshot.
 */
export function withJsonForm(metadata: Metadata): Metadata {
  return Object.defineProperty(metadata, 'toJSON', TO_JSON);
}

/** An empty Map that JSON writes in the same way as the given one. */
export function emptyMapLike(map: object): object {
  return Reflect.get(map, 'toJSON') === TO_JSON.value ? withJsonForm(new Map()) : new Map();
}

const WRITERS = {
  set(this: MetadataRecord, key: PropertyKey, value: unknown): MetadataRecord {
    return Object.defineProperty(this, key, { value, enumerable: true, writable: true, configurable: true });
  },
  delete(this: MetadataRecord, key: string): boolean {
    const isDeleted = Object.keys(this).includes(key) && Reflect.deleteProperty(this, key);
    withMapMembers(this);
    return isDeleted;
  },
  clear(this: MetadataRecord): void {
    for (const key of Object.keys(this)) Reflect.deleteProperty(this, key);
    withMapMembers(this);
  },
};

const READERS = ['get', 'has', 'size', 'keys', 'values', 'entries', 'forEach', Symbol.iterator] as const;

const MAP_MEMBERS = ([...READERS, 'set', 'delete', 'clear'] as const).map((name): [PropertyKey, PropertyDescriptor] => [
  name,
  {
    configurable: true,
    get(this: MetadataRecord): unknown {
      if (name === 'set' || name === 'delete' || name === 'clear') return WRITERS[name];
      const map = mapOf(this);
      return name === 'size' ? map.size : map[name].bind(map);
    },
    set(this: MetadataRecord, value: unknown): void {
      WRITERS.set.call(this, name, value);
    },
  },
]);

/**
 * The metadata of a draft: a plain object, which survives any series of copies. It has the members of a Map as hidden
 * properties, because 0.3.0 returned a Map. A key with the name of a member takes its place.
 */
export function recordOf(metadata: Iterable<readonly [string, string]>): MetadataRecord {
  return withMapMembers(Object.fromEntries(metadata));
}

function withMapMembers(record: MetadataRecord): MetadataRecord {
  for (const [name, member] of MAP_MEMBERS)
    if (!Object.hasOwn(record, name)) Object.defineProperty(record, name, member);
  return record;
}

/** Whether a value is a Map, or an object whose properties are the metadata. */
export function isMetadata(value: unknown): value is Metadata | MetadataRecord {
  if (typeof value !== 'object' || value === null || value instanceof Promise) return false;
  if (value instanceof Map || !(Symbol.iterator in value)) return true;
  // Other iterables do not keep their entries in properties.
  return Object.getOwnPropertyDescriptor(value, Symbol.iterator)?.set !== undefined;
}

export function mapOf(metadata: Metadata | MetadataRecord): Metadata {
  if (metadata instanceof Map) return metadata;
  const map = new Map<string, string>();
  // Avoids the array per entry that `Object.entries` creates.
  for (const key of Object.keys(metadata)) map.set(key, (metadata as MetadataRecord)[key] as string);
  return map;
}
