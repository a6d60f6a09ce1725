/**
 * Generates docs/protocol.html from the files in proto/ and their comments. `--write` updates the file, and a test
 * checks that it is current.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fromBinary } from '@bufbuild/protobuf';
import {
  type DescriptorProto,
  type EnumDescriptorProto,
  type FieldDescriptorProto,
  FieldDescriptorProto_Label,
  FieldDescriptorProto_Type,
  type FileDescriptorProto,
  FileDescriptorSetSchema,
} from '@bufbuild/protobuf/wkt';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
export const PROTOCOL_DOCS = join(ROOT, 'docs/protocol.html');

/** Field numbers in FileDescriptorProto and its nested messages, which form the source paths of comments. */
const [MESSAGE, ENUM, SERVICE, PART, NESTED, NESTED_ENUM] = [4, 5, 6, 2, 3, 4];

const BEGIN = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Flotilla over gRPC</title>
<style>
:root { color-scheme: light dark }
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
code, h3 { font-family: ui-monospace, monospace }
p { white-space: pre-line; margin: .3rem 0 }
td { border-top: 1px solid #8886; padding: .4rem .8rem .4rem 0; vertical-align: top }
</style>
<h1>Flotilla over gRPC</h1>
<p>Generated from the files in proto/ by npm run docs.</p>
`;

export function protocolDocs(): string {
  const buf = join(ROOT, 'node_modules/.bin/buf');
  const set = execFileSync(buf, ['build', '--as-file-descriptor-set', '-o', '-'], { cwd: ROOT, maxBuffer: 2 ** 26 });
  const files = fromBinary(FileDescriptorSetSchema, set).file.filter(({ name }) => name.startsWith('flotilla/'));
  const links = files.map(({ name }) => `<li><a href="#${name}">${name}</a></li>\n`);
  return `${BEGIN}<ul>\n${links.join('')}</ul>\n${files.map(fileToHtml).join('')}</html>\n`;
}

function fileToHtml(file: FileDescriptorProto): string {
  const comments = new Map(
    file.sourceCodeInfo?.location.map(({ path, leadingComments }) => [path.join(), leadingComments]),
  );
  const about = (...path: number[]): string => {
    const text = comments.get(path.join())?.replace(/^ /gm, '').trim() ?? '';
    // Join the wrapped lines of a paragraph.
    const lines = escaped(text.replace(/([^\n])\n(?=[^\n])/g, '$1 '));
    return text === '' ? '' : `<p>${lines.replace(/`([^`]+)`/g, '<code>$1</code>')}</p>`;
  };
  const enumToHtml = ({ name, value }: EnumDescriptorProto, within: string, path: number[]): string => {
    const rows = value.map((each, at) => [`${each.name} = ${each.number}`, about(...path, PART, at)] as const);
    return section(`${within}${name}`, about(...path), rows);
  };
  const messageToHtml = (message: DescriptorProto, within: string, path: number[]): string => {
    if (message.options?.mapEntry === true) return '';
    const name = `${within}${message.name}`;
    const rows = message.field.map(
      (field, at) => [`${typeOf(field, message)} ${field.name} = ${field.number}`, about(...path, PART, at)] as const,
    );
    const nested = message.nestedType.map((each, at) => messageToHtml(each, `${name}.`, [...path, NESTED, at]));
    const enums = message.enumType.map((each, at) => enumToHtml(each, `${name}.`, [...path, NESTED_ENUM, at]));
    return [section(name, about(...path), rows), ...nested, ...enums].join('');
  };
  const services = file.service.map(({ name, method }, at) => {
    const rows = method.map((each, position) => {
      const request = `${each.clientStreaming ? 'stream ' : ''}${shortName(each.inputType)}`;
      const response = `${each.serverStreaming ? 'stream ' : ''}${shortName(each.outputType)}`;
      return [`${each.name}(${request}) returns (${response})`, about(SERVICE, at, PART, position)] as const;
    });
    return section(name, about(SERVICE, at), rows);
  });
  const messages = file.messageType.map((each, at) => messageToHtml(each, '', [MESSAGE, at]));
  const enums = file.enumType.map((each, at) => enumToHtml(each, '', [ENUM, at]));
  return `<h2 id="${file.name}">${file.name}</h2>\n${[...services, ...messages, ...enums].join('')}`;
}

function typeOf({ type, typeName, label }: FieldDescriptorProto, within: DescriptorProto): string {
  const name = typeName === '' ? FieldDescriptorProto_Type[type].toLowerCase() : shortName(typeName);
  const entry = within.nestedType.find((each) => each.options?.mapEntry === true && typeName.endsWith(`.${each.name}`));
  if (entry !== undefined) return `map<${entry.field.map((field) => typeOf(field, entry)).join(', ')}>`;
  return label === FieldDescriptorProto_Label.REPEATED ? `repeated ${name}` : name;
}

function section(name: string, about: string, rows: readonly (readonly [string, string])[]): string {
  const cells = rows.map(([what, why]) => `<tr><td><code>${linked(what)}</code>${why}</td></tr>\n`);
  return `<h3 id="${name}">${name}</h3>\n${about}\n<table>\n${cells.join('')}</table>\n`;
}

/** Turns the names of Flotilla's messages, which {@link shortName} marks with `@`, into links. */
function linked(text: string): string {
  return escaped(text).replace(/@([\w.]+)/g, '<a href="#$1">$1</a>');
}

function shortName(typeName: string): string {
  return typeName.replace(/^\.flotilla\.v1\./, '@').replace(/^\./, '');
}

function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}

if (process.argv.includes('--write')) writeFileSync(PROTOCOL_DOCS, protocolDocs());
