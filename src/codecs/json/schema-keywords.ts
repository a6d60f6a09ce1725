/** Finds misspelled keywords in a JSON Schema. Validators ignore unknown keywords, so such a rule has no effect. */
import { LIMITS } from '../../base/index.js';
import { isTypo } from './typos.js';

const wordsOf = (text: string): string[] => text.split(/\s+/);
const plain = (word: string): string => word.toLowerCase().replace(/[-_$]/g, '');

/** Keywords whose value is a subschema or a list of them. */
const APPLYING = wordsOf(`not if then else items additionalItems contains unevaluatedItems additionalProperties
  propertyNames unevaluatedProperties allOf anyOf oneOf prefixItems`);
/** Keywords whose value has subschemas by name. */
const NAMING = wordsOf('properties patternProperties dependencies dependentSchemas');
const ASSERTING = wordsOf(`$ref type const enum multipleOf minimum maximum exclusiveMinimum exclusiveMaximum minLength
  maxLength pattern minItems maxItems uniqueItems minContains maxContains minProperties maxProperties required
  dependentRequired`);
/** Annotations are left out, because misspelling one changes no result. */
const VALIDATING = [...APPLYING, ...NAMING, ...ASSERTING];
const BY_PLAIN_FORM = new Map(VALIDATING.map((keyword) => [plain(keyword), keyword]));
/** Real schemas use a few dozen distinct keywords. */
const KEYWORDS_MAX = 128;

interface MisspelledKeyword {
  /** The keys from the root of the schema to the keyword, joined by slashes. */
  readonly path: string;
  readonly intended: string;
}

/** Returns the outermost misspelled keyword. It examines a limited number of subschemas and keys. */
export function misspelledKeywordIn(root: unknown): MisspelledKeyword | undefined {
  const places = new Map([[root, '']]);
  const harmless = new Set(VALIDATING);
  for (const [schema, place] of places)
    for (const [key, value] of entriesOf(schema)) {
      const path = `${place}/${key}`;
      const intended = harmless.has(key) ? undefined : keywordNear(key);
      if (intended !== undefined) return { path, intended };
      if (harmless.add(key).size > KEYWORDS_MAX) return undefined;
      for (const [name, child] of subschemasOf(key, value))
        if (places.size < LIMITS.schemaKeywords) places.set(child, path + name);
    }
  return undefined;
}

function subschemasOf(key: string, value: unknown): [string, unknown][] {
  if (APPLYING.includes(key) && !Array.isArray(value)) return [['', value]];
  const hasSeveral = APPLYING.includes(key) || NAMING.includes(key) || key === '$defs' || key === 'definitions';
  return hasSeveral ? entriesOf(value).map(([name, child]) => [`/${name}`, child]) : [];
}

function entriesOf(value: unknown): [string, unknown][] {
  return typeof value === 'object' && value !== null ? Object.entries(value) : [];
}

function keywordNear(key: string): string | undefined {
  // These prefixes mark deliberate extensions.
  if (/^(?:x-|[_@])/i.test(key)) return undefined;
  const typed = plain(key);
  const near = [...BY_PLAIN_FORM.keys()].filter((keyword) => isTypo(typed, keyword));
  // "minLength" and "maxLength" are also close to each other.
  return BY_PLAIN_FORM.get(typed) ?? BY_PLAIN_FORM.get(near.find((each) => each[1] === typed[1]) ?? near[0] ?? '');
}
