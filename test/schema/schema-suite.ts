/**
 * Runs the JSON Schema Test Suite against src/schema, and fails on any wrong verdict.
 *
 *   node test/schema/schema-suite.ts PATH/TO/JSON-Schema-Test-Suite [optional]
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { JsonSchema, SchemaError } from '../../src/schema/index.ts';

interface Group {
  readonly description: string;
  readonly schema: object | boolean;
  readonly tests: readonly { readonly description: string; readonly data: unknown; readonly valid: boolean }[];
}

const DRAFTS = {
  draft7: 'http://json-schema.org/draft-07/schema#',
  'draft2019-09': 'https://json-schema.org/draft/2019-09/schema',
  'draft2020-12': 'https://json-schema.org/draft/2020-12/schema',
};

function outcomesOf({ description, schema, tests }: Group, uri: string): string[] {
  try {
    const compiled = new JsonSchema(JSON.stringify(typeof schema === 'object' ? { $schema: uri, ...schema } : schema));
    return tests.map((test) =>
      (compiled.violation(test.data) === undefined) === test.valid
        ? 'correct'
        : `WRONG: ${description}: ${test.description}`,
    );
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    return tests.map(() => `rejected: ${error.message.replace(/^at ".*?": (?:".*?"(?:….*?\))? )?/, '')}`);
  }
}

const [suite, subfolder = ''] = process.argv.slice(2);
if (suite === undefined) throw new Error('pass the path of a checkout of the JSON Schema Test Suite');
for (const [draft, uri] of Object.entries(DRAFTS)) {
  const folder = join(suite, 'tests', draft, subfolder);
  const outcomes = readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .flatMap((name): Group[] => JSON.parse(readFileSync(join(folder, name), 'utf8')))
    .flatMap((group) => outcomesOf(group, uri));
  process.stdout.write(`${draft}: ${outcomes.length} tests\n`);
  for (const outcome of new Set(outcomes))
    process.stdout.write(`${String(outcomes.filter((each) => each === outcome).length).padStart(6)} ${outcome}\n`);
  if (outcomes.some((outcome) => outcome.startsWith('WRONG'))) process.exitCode = 1;
}
