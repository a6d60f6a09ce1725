/** Compiles small routes with the project's options, and checks which of them the compiler rejects. */
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import ts from 'typescript';

const PRELUDE = `
import { OPERATIONS } from '../../operations/index.js';
import { listOf, object } from '../openapi/response-schemas.js';
import { type Json, jsonOf } from '../openapi/response-types.js';
import { apiRoute } from './api-route.js';
import { json, type Upgrade } from './route.js';
import { created, otherFormat, streamedList } from './typed-response.js';
const JOB = object({ id: { type: 'string' } }, { state: { type: 'string', enum: ['running'] } });
const JOBS = object({ jobs: listOf(JOB) }, { first: JOB, byId: { type: 'object', additionalProperties: JOB } });
const OPTIONAL = object({}, { count: { type: 'integer' } });
const EITHER = { anyOf: [JOB, object({ count: { type: 'integer' } })] } as const;
declare const job: { id: string };
declare const wide: { id: string; secret: string };
declare const sometimesWide: { id: string; secret?: string };
declare const either: typeof job | typeof wide;
declare const loose: Record<string, unknown>;
declare const flag: boolean;
declare const upgrade: Upgrade;`;

const route = (schema: string, result: string): string =>
  `apiRoute('GET', '/{id}', OPERATIONS.listJobs, { summary: '', response: ${schema} }, ` +
  `async ({ names }) => (${result}))`;
const bare = (entry: string, result = '{}'): string =>
  `apiRoute('GET', '/', ${entry}, { summary: '' }, async () => (${result}))`;
const streamed = (name: string, item: string, rest: string): string =>
  route('JOBS', `streamedList('${name}', () => ${item}, async () => (${rest}))`);
const undeclared = (path: string): string => `UndeclaredField<"${path}">`;

const CORRECT = [
  bare('OPERATIONS.retryJobs'),
  route('JOB', "{ id: names.id, state: flag ? 'running' : undefined }"),
  route('JOB', "created({ ...job, state: 'running' })"),
  "jsonOf(JOB, { id: '', state: 'running' })",
  route('JOB', "flag ? job : otherFormat('text/plain', async () => {})"),
  route('JOBS', '{ jobs: [job], first: jsonOf(JOB, job), byId: { a: job } }'),
  route('EITHER', "flag ? { id: '' } : { count: 1 }"),
  streamed('jobs', 'job', '{ first: job }'),
  "upgrade.onAnswered('EventService/Read', 'OK')",
];

const MISTAKES: Readonly<Record<string, readonly [code: string, error: string]>> = {
  'a misspelled operation': [bare('OPERATIONS.retryJob'), "Did you mean 'retryJobs'"],
  'an operation outside the table': [bare("{ rpc: 'GroupService/RetryJob' }"), 'GroupService/RetryJob"'],
  'an operation that the audit log cannot find': [bare('OPERATIONS.findLeader'), "'rpc' is missing"],
  'a misspelled WebSocket call': ["upgrade.onAnswered('EventService/Raed', 'OK')", 'EventService/Raed'],
  'a misspelled path parameter': [route('JOB', '{ id: String(names.di) }'), "'di' does not exist"],
  'a missing field': [route('JOB', '{}'), "'{}' is not assignable"],
  'a field of the wrong type': [route('JOB', '{ id: 1 }'), "'number' is not assignable to type 'string'"],
  'an unlisted enum value': [route('JOB', "{ id: '', state: 'done' }"), '"done"'],
  'a wrong optional field in a 201': [route('OPTIONAL', "created({ count: '' })"), 'count: ""'],
  'a field without a schema': [bare('OPERATIONS.retryJobs', 'job'), undeclared('.id')],
  'an extra field in a literal': [route('JOB', "{ id: '', secret: '' }"), undeclared('.secret')],
  'an extra field in a variable': [route('JOB', 'wide'), undeclared('.secret')],
  'an extra field in a spread': [route('JOB', '{ ...wide }'), undeclared('.secret')],
  'an extra field in a conditional spread': [route('JOB', '{ ...job, ...(flag && wide) }'), undeclared('.secret')],
  'an extra optional field': [route('JOB', 'sometimesWide'), undeclared('.secret')],
  'an extra field in a union': [route('JOB', 'either'), undeclared('.secret')],
  'an extra field in one branch': [route('JOB', "flag ? { id: '' } : wide"), undeclared('.secret')],
  'an extra nested field': [route('JOBS', '{ jobs: [], first: wide }'), undeclared('.first.secret')],
  'an extra field in a list': [route('JOBS', '{ jobs: [{ ...wide }] }'), undeclared('.jobs[].secret')],
  'an extra field in a map': [route('JOBS', '{ jobs: [], byId: { a: wide } }'), undeclared('.byId.*.secret')],
  'an extra field in a variant': [route('EITHER', 'wide'), undeclared('.secret')],
  'an extra field in a 201': [route('JOB', 'created(wide)'), undeclared('.secret')],
  'an extra field in a streamed list': [streamed('jobs', 'wide', '{}'), undeclared('.jobs[].secret')],
  'an extra field after a streamed list': [streamed('jobs', 'job', 'job'), undeclared('.id')],
  'a misspelled list name': [streamed('jbos', 'job', '{}'), 'jbos'],
  'a record with unknown fields': [route('OPTIONAL', 'loose'), 'UndeclaredField'],
  'an untyped response': [bare('OPERATIONS.retryJobs', 'json(200, wide)'), 'UndeclaredField'],
  'JSON as another format': [route('JOB', "otherFormat('application/json', async () => {})"), 'application/json'],
  'an extra field in a mapping': ['(): Json<typeof JOB> => jsonOf(JOB, { ...wide })', undeclared('.secret')],
  'an unchecked mapping': ['(): Json<typeof JOB> => wide', 'Checked<'],
  'an extended mapping': ['(): Json<typeof JOB> => ({ ...jsonOf(JOB, job), ...wide })', 'Checked<'],
};

/** Returns the compiler's messages by the line of code that causes them. */
function compile(statements: readonly string[]): Map<string, string> {
  const path = resolve('src/http/routes/sample-routes.ts');
  const lines = [...PRELUDE.split('\n'), ...statements];
  const { config } = ts.readConfigFile('tsconfig.json', ts.sys.readFile);
  const { options } = ts.convertCompilerOptionsFromJson({ ...config.compilerOptions, noUnusedParameters: false }, '.');
  const host = ts.createCompilerHost(options);
  host.readFile = (each) => (resolve(each) === path ? lines.join(';\n') : ts.sys.readFile(each));
  const program = ts.createProgram([path], options, host);
  const file = program.getSourceFile(path) ?? assert.fail(path);
  assert.equal(program.getSyntacticDiagnostics(file).length, 0);
  return new Map(
    program
      .getSemanticDiagnostics(file)
      .map(({ start = 0, messageText }) => [
        lines[file.getLineAndCharacterOfPosition(start).line] ?? '',
        ts.flattenDiagnosticMessageText(messageText, '\n'),
      ]),
  );
}

const wrong = Object.values(MISTAKES).map(([code]) => code);
const errors = compile([...CORRECT, ...wrong]);

test('routes that match their schemas compile', () => {
  assert.deepEqual(
    [...errors].filter(([code]) => !wrong.includes(code)),
    [],
  );
});

for (const [mistake, [code, expected]] of Object.entries(MISTAKES))
  test(`${mistake} is a compile error`, () => {
    const message = errors.get(code) ?? 'it compiles';
    assert.ok(message.includes(expected), message);
  });
