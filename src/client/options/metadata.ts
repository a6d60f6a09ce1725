/** The two forms of an event's metadata: a Map, and a plain object. */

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

/** Whether a value is a Map, or an object whose properties are the metadata. */
export function isMetadata(value: unknown): value is Metadata | MetadataRecord {
  if (typeof value !== 'object' || value === null || value instanceof Promise) return false;
  // Other iterables do not keep their entries in properties.
  return value instanceof Map || !(Symbol.iterator in value);
}

export function mapOf(metadata: Metadata | MetadataRecord): Metadata {
  if (metadata instanceof Map) return metadata;
  const map = new Map<string, string>();
  // Avoids the array per entry that `Object.entries` creates.
  for (const key of Object.keys(metadata)) map.set(key, (metadata as MetadataRecord)[key] as string);
  return map;
}
