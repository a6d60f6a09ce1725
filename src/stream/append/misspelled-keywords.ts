/** Refuses misspelled keywords in a JSON Schema. Validators ignore unknown keywords, so the rule would be lost. */
import { isTypo } from '../../codecs/index.ts';
import { SchemaError } from '../../schema/index.ts';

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

/** Throws {@link SchemaError} for the outermost keyword that is close to a known one. */
export function refuseMisspelledKeywords(root: unknown): void {
  const places = new Map([[root, '']]);
  const harmless = new Set(VALIDATING);
  for (const [schema, place] of places)
    for (const [key, value] of entriesOf(schema)) {
      const path = `${place}/${key}`;
      const intended = harmless.has(key) ? undefined : keywordNear(key);
      if (intended !== undefined)
        throw new SchemaError(path, `unknown keyword; did you mean "${intended}"? Prefix an annotation with x-`);
      harmless.add(key);
      for (const [name, child] of subschemasOf(key, value)) places.set(child, path + name);
    }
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
