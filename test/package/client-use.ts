/** Sample client programs in each module format. Each prints `hello` once. */
import { FUTURE_ID } from '../support/ids.ts';

const MAIN = `
async function main() {
  const client = new FlotillaClient({ hosts: process.env.FLOTILLA_HOSTS });
  const { id } = await client.produce({ namespace: '/anywhere', data: 'hello' });
  for await (const event of client.read({ startAt: id, limit: 1 })) console.log(event.text());
  await client.get('${FUTURE_ID}').catch((error) => {
    if (!(error instanceof FlotillaError) || error.code !== 'NOT_FOUND') throw error;
  });
  await client.close();
}
void main();
`;

export const ES_MODULE = `import { FlotillaClient, FlotillaError } from 'flotilla/client';\n${MAIN}`;
export const COMMON_JS = `const { FlotillaClient, FlotillaError } = require('flotilla/client');\n${MAIN}`;

/** Compiles with every module setting, and without Node's types. */
export const TYPESCRIPT = `
import {
  defineEvents, type Event, type EventInput, FlotillaClient, FlotillaError, type Receipt, type StandardSchema,
} from 'flotilla/client';

declare const process: { readonly env: Readonly<Record<string, string | undefined>> };
declare const console: { log(text: string): void };

async function main(): Promise<void> {
  const client = new FlotillaClient({ hosts: process.env['FLOTILLA_HOSTS'] });
  const input: EventInput = { namespace: '/anywhere', data: 'hello', metadata: { source: 'a test' } };
  const receipt: Receipt = await client.produce(input);
  for await (const event of client.read({ startAt: receipt.id, limit: 1 })) {
    const typed: Event = event;
    const { counter, data }: { counter: number; data: Uint8Array } = typed;
    if (counter > 0 && data.byteLength === 5) console.log(event.text());
  }
  const code = await client.get('${FUTURE_ID}').then(
    () => undefined,
    (error: unknown) => (error instanceof FlotillaError ? error.code : undefined),
  );
  if (code !== 'NOT_FOUND') throw new Error(code);
  await greet(client);
  await client.close();
}

// @ts-expect-error An unknown option is a type error, which shows that the declarations were found.
export const neverCalled = () => new FlotillaClient({ nonsense: 1 });

const text: StandardSchema<string> = {
  '~standard': { version: 1, vendor: 'a test', validate: (value) => ({ value: String(value) }) },
};

async function greet(client: FlotillaClient): Promise<void> {
  const typed = client.typed(defineEvents({ '/greetings/{name}': text, '/ticks': text }));
  await typed.produce({ namespace: '/greetings/ann', data: 'ahoy' });
  for await (const { params, data } of typed.read({ glob: '/greetings/*' })) {
    const greeting: readonly [name: string, data: string] = [params.name, data];
    if (greeting.join() !== 'ann,ahoy') throw new Error(greeting.join());
  }
  // @ts-expect-error The namespace is not defined.
  await typed.produce({ namespace: '/greeting/ann', data: 'ahoy' }).catch(() => undefined);
}

void main();
`;

/** TypeScript's module settings, each with a matching source file name. */
export const MODULE_SETTINGS = [
  { file: 'main.mts', module: 'node16', moduleResolution: 'node16' },
  { file: 'main.cts', module: 'node16', moduleResolution: 'node16' },
  { file: 'main.mts', module: 'nodenext', moduleResolution: 'nodenext' },
  { file: 'main.cts', module: 'nodenext', moduleResolution: 'nodenext' },
  { file: 'main.ts', module: 'esnext', moduleResolution: 'bundler' },
  { file: 'main.ts', module: 'commonjs', moduleResolution: 'node10' },
] as const;

/** Returns a maximally strict tsconfig.json, without Node's types and with library declarations checked. */
export function compilerSettings(setting: (typeof MODULE_SETTINGS)[number], compiler: string): string {
  const { file, ...modules } = setting;
  const compilerOptions = {
    ...modules,
    // TypeScript 6 is the last version that supports node10 resolution.
    ...(setting.moduleResolution === 'node10' && compiler.startsWith('6.') ? { ignoreDeprecations: '6.0' } : {}),
    strict: true,
    target: 'es2022',
    lib: ['es2022'],
    types: [],
    skipLibCheck: false,
    rootDir: '.',
    outDir: 'compiled',
  };
  return JSON.stringify({ compilerOptions, files: [file] });
}
