/** The features that a table of events and a table of jobs have in PostgreSQL. */
import type { Pool } from 'pg';
import { type Api, aggregateOf, type Input, type Query } from './api.ts';

export const tablesIn = (schema: string): string => `
  CREATE SCHEMA ${schema};
  CREATE TABLE ${schema}.events (
    position bigserial PRIMARY KEY, stream text, version integer, kind text, tag text, data json,
    UNIQUE (stream, version)
  );
  CREATE INDEX ON ${schema}.events (kind, position);
  CREATE INDEX ON ${schema}.events (tag, position) WHERE tag IS NOT NULL;
  CREATE TABLE ${schema}.jobs (id bigserial PRIMARY KEY, key text UNIQUE, data json);`;

function selectionOf({ glob = '/orders/**', tag, where, startAfter = '0', limit, last, latest }: Query): string {
  const [, area, id = '', kind = '*'] = glob.split('/');
  const terms = [
    `position > ${Number(startAfter.slice(0, 20))}`,
    ...(id.startsWith('*') ? [] : [`stream = '/${area}/${id}'`]),
    ...(kind === '*' ? [] : [`kind = '${kind}'`]),
    ...(tag ? [`tag = '${tag}'`] : []),
    ...(where ? [`data->>'amount' = '2'`] : []),
  ];
  const order = latest ? 'stream, position DESC' : `position ${last ? 'DESC' : ''}`;
  return `WHERE ${terms.join(' AND ')} ORDER BY ${order} LIMIT ${limit ?? last ?? 'ALL'}`;
}

export function postgresApi(pool: Pool, schema: string): Api & Pick<Required<Api>, 'append'> {
  const rowsOf = async (text: string, ...values: unknown[]) => (await pool.query(text, values)).rows;
  const events = `${schema}.events`;
  const append = (inputs: readonly Input[], version?: number) =>
    rowsOf(
      `INSERT INTO ${events} (stream, kind, tag, data, version)
       SELECT *, $5::integer FROM unnest($1::text[], $2::text[], $3::text[], $4::json[])`,
      inputs.map(aggregateOf),
      inputs.map(({ namespace }) => namespace.split('/')[3]),
      inputs.map(({ tags }) => tags?.[0]),
      inputs.map(({ data }) => JSON.stringify(data)),
      version,
    );
  return {
    read: async (query) =>
      (await rowsOf(`SELECT ${query.latest ? 'DISTINCT ON (stream)' : ''} * FROM ${events} ${selectionOf(query)}`))
        .length,
    get: (id) => rowsOf(`SELECT * FROM ${events} WHERE position = $1`, Number(id.slice(0, 20))),
    namespaces: async (glob) =>
      (await rowsOf(`SELECT stream, count(*) FROM ${events} WHERE kind = $1 GROUP BY 1 ORDER BY 1`, glob.split('/')[3]))
        .length,
    append,
    appendEach: (inputs) => Promise.all(inputs.map((input) => append([input]))),
    import: append,
    command: async (input) =>
      append([input], (await rowsOf(`SELECT * FROM ${events} WHERE stream = $1`, aggregateOf(input))).length),
    async enqueue(_, [job], unique) {
      const text = `INSERT INTO ${schema}.jobs (key, data) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING id`;
      return String((await rowsOf(text, unique ? job?.namespace : null, JSON.stringify(job?.data)))[0]?.['id']);
    },
  };
}
