/** The plugin that `buf generate` runs: ts-proto, with the changes for which it has no option. */
import { execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { fromBinary, toBinary } from '@bufbuild/protobuf';
import { CodeGeneratorResponseSchema } from '@bufbuild/protobuf/wkt';

const TS_PROTO = createRequire(import.meta.url).resolve('ts-proto/protoc-gen-ts_proto');

/** An application or a thread could detach the buffer of a shared default, so these fields must never reach one. */
const SHARED_DEFAULTS = /\b(payload|gathered): new Uint8Array\(0\)/g;

const output = execFileSync(process.execPath, [TS_PROTO], {
  stdio: ['inherit', 'pipe', 'inherit'],
  maxBuffer: 2 ** 26,
});
const response = fromBinary(CodeGeneratorResponseSchema, output);
for (const file of response.file) file.content = adapted(file.content);
process.stdout.write(toBinary(CodeGeneratorResponseSchema, response));

function adapted(generated: string): string {
  const code = generated.replace(SHARED_DEFAULTS, '$1: NO_BYTES');
  const imports = [
    'import { BinaryWriter } from "@bufbuild/protobuf/wire";',
    'import { MessageReader as BinaryReader } from "../../../protobuf/message-reader.ts";',
  ];
  const defaults = code.includes('NO_BYTES') ? '\nconst NO_BYTES = new Uint8Array(0);\n' : '';
  return (code + defaults)
    .replace(/^import \{ BinaryReader, BinaryWriter \}.*$/m, imports.join('\n'))
    .replace('globalThis.Number(int64.toString())', 'globalThis.Number(int64)');
}
