/**
 * The rules by which release 0.1.0b accepts a schema. A leader of that release rejects every append to a stream whose
 * schema it cannot load, so any other schema requires cluster version 4.
 */
import type * as Ajv from 'ajv/dist/2020.js';
import { LIMITS, type Work } from '../base/index.js';
import { load, loadingLibraries } from './ajv.js';
import type { SchemaObject } from './dialects.js';
import { Effort } from './effort.js';
import { asRe2 } from './pattern-syntax.js';
import { Patterns } from './patterns.js';

const DIALECT = 'https://json-schema.org/draft/2020-12/schema';
const VALUES_MAX = 1000;
const PATTERN_STEPS_MAX = 3000;

/** Whether a node of cluster version 3 can load the schema. */
export function* loadingOnVersion3(text: string): Work<boolean> {
  if (text.length > LIMITS.eventSchemaBytes) return false;
  yield* loadingLibraries();
  const { Ajv2020 } = load('ajv/dist/2020') as typeof Ajv;
  const options = { strict: false, validateFormats: false, logger: false } as const;
  const dialect = new Ajv2020(options);
  for (const part of ['meta/core', 'meta/applicator', 'meta/validation']) {
    yield;
    dialect.getSchema(DIALECT.replace(/schema$/, part));
  }
  const patterns = new Patterns(new Effort(), PATTERN_STEPS_MAX, asRe2);
  const regExp = Object.assign((source: string) => patterns.compile(source), { code: 'pattern' });
  try {
    const schema: Ajv.AnySchema = JSON.parse(text);
    if (!isPlain(schema) || !dialect.validate(DIALECT, schema)) return false;
    yield;
    new Ajv2020({ ...options, meta: false, validateSchema: false, code: { regExp, optimize: false } }).compile(schema);
    return true;
  } catch {
    return false;
  }
}

/** Expands references, so a recursive schema exceeds the size limit. */
function isPlain(root: unknown): boolean {
  let size = 0;
  const visit = (value: unknown): boolean => {
    if (value === undefined || ++size > VALUES_MAX) return false;
    if (typeof value !== 'object' || value === null) return true;
    return Object.entries(value).every(
      ([key, each]) =>
        !isRejected(key, each, value === root) &&
        visit(each) &&
        (key !== '$ref' || typeof each !== 'string' || visit(targetOf(each, root))),
    );
  };
  return visit(root);
}

function isRejected(key: string, value: unknown, isRoot: boolean): boolean {
  if (typeof value === 'boolean') return key === 'nullable' || (key === '$async' && value);
  if (typeof value !== 'string') return false;
  if (key === '$schema') return value.replace(/#$/, '') !== DIALECT;
  return key === '$dynamicRef' || key === '$recursiveRef' || (key === '$id' && !isRoot);
}

function targetOf(reference: string, root: unknown): unknown {
  if (!/^#(\/[\w$.~-]+)*$/.test(reference)) return undefined;
  const [, ...keys] = reference.split('/').map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'));
  return keys.reduce(
    (parent, key) => (Object.hasOwn(parent ?? {}, key) ? (parent as SchemaObject)[key] : undefined),
    root,
  );
}
