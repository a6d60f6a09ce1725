/** Generates the HTTP reference from the OpenAPI document: an overview, and one page per tag. */
import { openApiOf } from '../../src/http/openapi/openapi.ts';
import { PROBLEM } from '../../src/http/openapi/response-schemas.ts';
import type { Schema } from '../../src/http/openapi/schema.ts';
import { documentedRoutes } from '../../test/support/clients/http-operations.ts';
import { escaped, table } from '../markdown.ts';
import type { Pages } from './manual-pages.ts';

type Content = Readonly<Record<string, { readonly schema: Schema }>>;

interface Operation {
  readonly tags: readonly [string];
  readonly summary: string;
  readonly parameters: readonly { name: string; in: string; schema: Schema }[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content; readonly $ref?: string }>>;
}

/** The parts of the document that the pages show. */
type OpenApi = {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly responses: Readonly<Record<string, { readonly description: string }>> };
};

const INTRODUCTION = `# HTTP reference

Any node accepts any request on its HTTP port. The [HTTP guide](../guides/http.md) explains authentication and has
examples. Every node also serves this reference as OpenAPI 3.1 at \`/v1/openapi.json\`, and at \`/v1/docs\` as a page
that can send requests.`;

export function httpPages(): Pages {
  const { paths, components } = openApiOf(documentedRoutes()) as OpenApi;
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ route: `${method.toUpperCase()} ${path}`, ...operation })),
  );
  const tags = [...new Set(operations.map(({ tags: [tag] }) => tag))];
  const fileOf = (tag: string): string => `${tag.toLowerCase()}.md`;
  const errors = new Map(
    operations
      .flatMap(({ responses }) => Object.entries(responses))
      .flatMap(([status, { $ref }]) => {
        const response = components.responses[$ref?.split('/').at(-1) ?? ''];
        return response === undefined ? [] : [[status.replace('default', 'Other'), response.description] as const];
      }),
  );
  const overview = [
    INTRODUCTION,
    '## Resources',
    tags.map((tag) => `- [${tag}](${fileOf(tag)})`).join('\n'),
    '## Errors',
    table(['Status', 'Meaning'], [...errors].sort()),
    'An error has the content type `application/problem+json`.',
    fieldTable(PROBLEM),
  ];
  const pages = tags.map((tag) => {
    const sections = operations.filter(({ tags: [own] }) => own === tag).flatMap(operationBlocks);
    return [`http/${fileOf(tag)}`, [`# HTTP: ${tag}`, ...sections].join('\n\n')] as const;
  });
  return new Map([['http/index.md', overview.join('\n\n')], ...pages]);
}

function operationBlocks(operation: Operation & { readonly route: string }): string[] {
  const { route, summary, parameters, requestBody, responses } = operation;
  const rowsIn = (place: string): string[][] =>
    parameters
      .filter((each) => each.in === place)
      .map(({ name, schema }) => [`\`${name}\``, typeOf(schema), describe(schema)]);
  const statuses = Object.keys(responses).filter((status) => /^\d+$/.test(status));
  return [
    `## ${escaped(summary)}`,
    `\`\`\`text\n${route}\n\`\`\``,
    table(['Query parameter', 'Type', 'Description'], rowsIn('query')),
    table(['Header', 'Type', 'Description'], rowsIn('header')),
    ...contentBlocks('Request', requestBody?.content),
    ...contentBlocks('Response', responses['2XX']?.content),
    `[Errors](index.md#errors): ${statuses.join(', ')}.`,
  ];
}

function contentBlocks(title: string, content: Content = {}): string[] {
  return Object.entries(content).map(([type, { schema }]) => {
    const body =
      [describe(schema), fieldTable(schema)].join('\n\n').trim() ||
      (schema.properties ? 'An empty object.' : typeOf(schema));
    return `::: details ${title}: \`${type}\`\n${body}\n:::`;
  });
}

function fieldTable(schema: Schema): string {
  const rows = new Map(fieldRows(schema, '').map((row) => [row.join(), row]));
  return table(['Field', 'Type', 'Description'], [...rows.values()]);
}

/** Flattens nested fields into paths such as `events[].type`. */
function fieldRows(schema: Schema, path: string): string[][] {
  const { properties = {}, required = [], items, additionalProperties, anyOf = [] } = schema;
  const prefix = path === '' ? '' : `${path}.`;
  return [
    ...Object.entries(properties).flatMap(([key, field]) => [
      [`\`${prefix}${key}\``, `${typeOf(field)}${required.includes(key) ? ', required' : ''}`, describe(field)],
      ...fieldRows(field, prefix + key),
    ]),
    ...(items ? fieldRows(items, `${path}[]`) : []),
    ...(additionalProperties ? fieldRows(additionalProperties, `${prefix}*`) : []),
    ...anyOf.flatMap((each) => fieldRows(each, path)),
  ];
}

function typeOf({ type, items, anyOf = [] }: Schema): string {
  if (type === 'array' && items) return `array of ${typeOf(items)}`;
  return [...new Set(type ? [type].flat() : anyOf.map(typeOf))].join(' or ') || 'value';
}

function describe({ description = '', enum: words, minimum, maximum }: Schema): string {
  const parts = [
    escaped(description).replace(/docs\/([\w/-]+\.md)/g, '[$1](../$1)'),
    words && `one of \`${words.join('`, `')}\``,
    minimum && `at least ${minimum}`,
    maximum !== undefined && maximum < Number.MAX_SAFE_INTEGER && `at most ${maximum}`,
  ];
  return parts.filter(Boolean).join('; ');
}
