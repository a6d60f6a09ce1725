/** Generates two programs with the same Zod schemas, one with Flotilla and one without. An entity has ten events. */

const range = (count: number) => Array.from({ length: count }, (_, at) => at);
const templateOf = (at: number) => `'/entity${Math.floor(at / 10)}/{id}/event${at % 10}'`;
const schemaOf = (at: number) =>
  `z.object({ field${at}: z.number(), owner: z.string(), lines: z.array(z.object({ sku${at}: z.string() })) })`;
const dataOf = (at: number) => `{ field${at}: 1, owner: 'ann', lines: [] }`;

export function plainProgram(count: number): string {
  const lines = range(count).map(
    (at) => `const schema${at} = ${schemaOf(at)};
export const input${at}: z.input<typeof schema${at}> = ${dataOf(at)};
export const evolve${at} = (sum: number, data: z.output<typeof schema${at}>) => sum + data.field${at};`,
  );
  return `import { z } from 'zod';\n${lines.join('\n')}\n`;
}

/**
 * Each event has tags, a constructor call and a handler. Each entity has an aggregate, a command and a consumer group.
 * `client` is the module to import.
 */
export function typedProgram(count: number, client: string): string {
  const definitions = range(count).map(
    (at) => `${templateOf(at)}: { data: ${schemaOf(at)}, tags: ({ data }) => ({ owner: data.owner }) },`,
  );
  const entities = range(count / 10).map((entity) => {
    const own = range(10).map((at) => entity * 10 + at);
    return `const Entity${entity} = shop.aggregate('/entity${entity}/{id}', { initial: () => 0, evolve: {
${own.map((at) => `${templateOf(at)}: (sum, { data }) => sum + data.field${at},`).join('\n')}
} });
void store.group('g${entity}', { glob: ${templateOf(own[0])} }).run((delivery) =>
  store.aggregate(Entity${entity}, delivery.event.params).change(() => [
${own.map((at) => `shop.event(${templateOf(at)}, { id: 7 }, ${dataOf(at)}),`).join('\n')}
  ], { delivery }));`;
  });
  return `import { z } from 'zod';
import { defineEvents, FlotillaClient } from '${client}';
const shop = defineEvents({
${definitions.join('\n')}
});
const store = new FlotillaClient().typed(shop);
${entities.join('\n')}
void store.projection('all').run((events) =>
  events.map((event) => event.template === ${templateOf(0)} && event.data.field0));
`;
}
