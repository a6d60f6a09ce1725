/** Compiles every `ts` and `js` block of the manual in one strict program. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import ts from 'typescript';
import { ROOT } from '../support/processes/command-process.ts';

/** Names that an example may use without defining them. */
const AMBIENT = `
declare const FlotillaClient: typeof import('flotilla/client').FlotillaClient;
declare const defineEvents: typeof import('flotilla/client').defineEvents;
declare const z: typeof import('zod').z;
declare const client: import('flotilla/client').FlotillaClient;
declare const request: { id: string };
declare const cart: ReturnType<typeof client.aggregate>;
declare const edited: { namespace: string; data: { items: string[] } };
declare const tenants: string[];
declare const signal: AbortSignal;
declare const user: { tenants: string[] };
declare const searchIndex: { put(key: string, value: unknown): Promise<void> };
declare function handler(delivery: import('flotilla/client').Delivery): Promise<void>;
declare const sendMail: typeof handler;
declare function sendInvoice(order: string, total: number): Promise<void>;
declare function saveThumbnail(response: Response, options: { signal: AbortSignal }): Promise<void>;
declare function recognize(event: import('flotilla/client').Event, options: { signal: AbortSignal }): Promise<string>;
declare function renderPage(event: import('flotilla/client').Event): Promise<void>;
declare function loadPosition(): Promise<{ id: string; incarnation: string } | undefined>;
declare function savePosition(position: { id: string; incarnation: string }): Promise<void>;`;

const OPTIONS: ts.CompilerOptions = {
  strict: true,
  checkJs: true,
  target: ts.ScriptTarget.ES2025,
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.es2025.d.ts', 'lib.esnext.array.d.ts'],
  types: ['node'],
};

/** Codes of errors that only a type annotation would fix: an implicit `any`, and the use of an `unknown` value. */
const NEEDS_ANNOTATION = new Set([7006, 7016, 7019, 7031, 7053, 2571, 18046]);

/** Errors in correct JavaScript that TypeScript would accept only with a cast. */
const NEEDS_CAST = [
  // The template comes from a database row.
  /from-postgresql\.md.*Argument of type '`\/bookings\/\{id\}\/\$\{any\}`'/,
  // The types of node:http allow for repeated headers, a closed server and a Unix socket.
  /webhooks\.md.*Argument of type 'IncomingHttpHeaders'/,
  /webhooks\.md.*Object is possibly 'null'/,
  /webhooks\.md.*'port' does not exist on type 'string \| AddressInfo'/,
];

/** This page shows fragments of Flotilla's source instead of programs. */
const SOURCE_FRAGMENTS = join('docs', 'internals', 'extending.md');

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const withoutSpace = (code: string): string => code.replace(/,(?=\s*[)\]}])|\s/g, '');

function filesIn(folder: string, extension: string): string[] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith(extension))
    .map((name) => join(folder, name));
}

const SHOP = withoutSpace(filesIn('cluster-examples/shop', '.ts').map(read).join(''));

interface Block {
  readonly code: string;
  /** The text of the page before the code. */
  readonly before: string;
}

type Module = [name: string, code: string];

const lineAfter = (text: string): number => text.split('\n').length;

function blocksOf(text: string, languages: readonly string[]): Block[] {
  return [...text.matchAll(/^( *```(\w+)\n)(.*?)^ *```/gms)]
    .filter(({ 2: language = '' }) => languages.includes(language))
    .map(({ 1: fence, 3: code = '', index }) => ({ code, before: text.slice(0, index) + fence }));
}

/** Appends a block after blank lines, so that errors have the line numbers of the page. */
const withBlock = (source: string, { code, before }: Block): string =>
  source + '\n'.repeat(lineAfter(before) - lineAfter(source)) + code;

/** Excerpts of the shop are left out, because its own test covers them in context. */
function typeScriptOf(page: string, text: string): Module[] {
  return blocksOf(text, ['ts', 'typescript'])
    .filter(({ code }) => !code.split('\n').every((line) => SHOP.includes(withoutSpace(line).replace(/;$/, ''))))
    .map((block) => [join(ROOT, `${page}.${lineAfter(block.before)}.mts`), withBlock('', block)]);
}

/**
 * A block without imports continues the previous one in a nested scope, so it can use or redefine its names. A block
 * with exports gets the last file name that the page mentions before it, so that others can import it.
 */
function javaScriptOf(page: string, text: string): Module[] {
  const modules: { name: string; source: string; depth: number }[] = [];
  for (const block of blocksOf(text, ['js', 'javascript'])) {
    const previous = modules.at(-1);
    if (previous === undefined || /^ *(import|export) /m.test(block.code)) {
      const saved = /^ *export /m.test(block.code) ? block.before.match(/[\w-]+\.mjs(?=`)/g)?.at(-1) : undefined;
      modules.push({ name: saved ?? `${lineAfter(block.before)}.mjs`, source: withBlock('', block), depth: 0 });
    } else {
      previous.source = withBlock(`${previous.source}{`, block);
      previous.depth++;
    }
  }
  return modules.map(({ name, source, depth }) => [join(ROOT, `${page}.examples`, name), source + '}'.repeat(depth)]);
}

const modulesOf = (page: string, text: string): Module[] => [...typeScriptOf(page, text), ...javaScriptOf(page, text)];

/** Returns a function that lists the errors of some of the modules. The source that they import is not checked. */
function compile(modules: readonly Module[], paths: ts.MapLike<string[]>): (some: readonly Module[]) => string[] {
  const files = new Map(modules);
  assert.equal(files.size, modules.length, 'two examples of a page have the same file name');
  const folders = new Set([...files.keys()].map(dirname));
  const host = ts.createCompilerHost(OPTIONS);
  host.getCurrentDirectory = () => ROOT;
  host.readFile = (name) => files.get(name) ?? ts.sys.readFile(name);
  host.fileExists = (name) => files.has(name) || ts.sys.fileExists(name);
  host.directoryExists = (name) => folders.has(name) || ts.sys.directoryExists(name);
  host.jsDocParsingMode = ts.JSDocParsingMode.ParseForTypeErrors;
  const program = ts.createProgram([...files.keys()], { ...OPTIONS, paths }, host);
  const errorsOf = ([name]: Module): ts.Diagnostic[] => {
    const file = program.getSourceFile(name);
    assert.ok(file !== undefined, name);
    const errors = [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)];
    return errors.filter(({ code }) => !(name.endsWith('.mjs') && NEEDS_ANNOTATION.has(code)));
  };
  return (some) => some.flatMap(errorsOf).map((error) => ts.formatDiagnostic(error, host));
}

const PAGE_WITH_MISTAKES = `
~~~ts
client.read({ glop: '/orders/*' });
~~~
Save this as \`app.mjs\`:
~~~js
export const mails = client.group('mails', { maxDelivery: 5 });
~~~
~~~js
import { mails } from './app.mjs';
~~~
~~~js
await mails.rum(handler);
console.log(undeclared);
~~~`.replaceAll('~', '`');

/** Asserts that the examples compile, and that misspelled names do not. `paths` locates the package's modules. */
export function checkExamples(paths: ts.MapLike<string[]>): void {
  const pages = ['README.md', ...filesIn('docs', '.md')].filter((page) => page !== SOURCE_FRAGMENTS);
  const examples = pages.flatMap((page) => modulesOf(page, read(page)));
  assert.ok(examples.length > 0);
  const valid: Module[] = [[join(ROOT, 'docs/ambient.d.ts'), AMBIENT], ...examples];
  const mistakes = modulesOf('docs/mistakes.md', PAGE_WITH_MISTAKES);
  const errorsOf = compile([...valid, ...mistakes], paths);
  for (const expected of [/\(3,.*'glop'/, /\(7,.*'maxDelivery'/, /\(13,.*'rum'/, /\(14,.*'undeclared'/])
    assert.match(errorsOf(mistakes).join(''), expected);
  const errors = errorsOf(valid);
  const unexpected = errors.filter((error) => !NEEDS_CAST.some((pattern) => pattern.test(error))).join('');
  assert.ok(unexpected === '', unexpected);
  for (const pattern of NEEDS_CAST) assert.equal(errors.filter((error) => pattern.test(error)).length, 1, `${pattern}`);
}
