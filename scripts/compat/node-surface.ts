import type { Schema } from '../../src/http/openapi/schema.ts';
import { Cluster, type ClusterOptions } from '../../test/support/processes/cluster.ts';
import type { ClusterNode } from '../../test/support/processes/cluster-node.ts';
import { ROOT } from '../../test/support/processes/command-process.ts';
import { cliFlags } from './cli-flags.ts';
import { JsonKeys } from './json-keys.ts';

/** Routes that the OpenAPI document does not list. */
const OTHER_PATHS = ['/livez', '/healthz', '/readyz', '/metrics', '/v1/openapi.json', '/v1/docs', '/v1/protocol'];

export const LOOPBACK_WEBHOOKS = ['--webhook-allow', '127.0.0.1/32'];

type Content = { readonly content?: Record<string, { readonly schema: Schema }> };

interface Operation {
  readonly parameters: readonly { readonly in: string; readonly name: string }[];
  readonly requestBody?: Content;
  readonly responses: Record<string, Content>;
}

/** Starts nodes of this checkout and lists their HTTP routes, their metrics and the JSON keys of the commands. */
export async function nodeSurface(): Promise<Record<'http' | 'metrics' | 'json', string[]>> {
  const json = new JsonKeys(ROOT, await cliFlags(ROOT));
  const served = await withNodes({ nodes: 1, args: LOOPBACK_WEBHOOKS }, async (cluster) => {
    const node = cluster.node(1);
    await cluster.start();
    await json.online(cluster);
    const lists = { http: await httpRoutes(node), metrics: await metricNames(node) };
    await node.kill('SIGTERM');
    await json.offline(cluster);
    return lists;
  });
  await withNodes({ nodes: 3, isSecure: true }, async (cluster) => {
    await json.secure(cluster);
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await json.recovery(cluster);
  });
  return { ...served, json: json.found };
}

async function withNodes<Result>(options: ClusterOptions, use: (cluster: Cluster) => Promise<Result>): Promise<Result> {
  const cluster = await Cluster.plan(options);
  try {
    return await use(cluster);
  } finally {
    await cluster.close();
  }
}

/** Lists each metric with its type, and the labels that a single node exports. */
async function metricNames(node: ClusterNode): Promise<string[]> {
  const text = (await node.http('/metrics'))?.text ?? '';
  const labels = [...text.matchAll(/^(flotilla_\w+)\{(.*)\}/gm)].flatMap(([, name, pairs = '']) =>
    [...pairs.matchAll(/(\w+)="/g)].map(([, label]) => `${name} label ${label}`),
  );
  return [...(text.match(/(?<=^# TYPE )flotilla_.*/gm) ?? []), ...labels];
}

/** Lists each route with its parameters and the keys of its request and response bodies. */
async function httpRoutes(node: ClusterNode): Promise<string[]> {
  const entries: string[] = [];
  for (const path of OTHER_PATHS) if ((await node.http(path))?.status === 200) entries.push(`GET ${path}`);
  const document = await node.http('/v1/openapi.json');
  if (document?.status !== 200) return entries;
  const paths: Record<string, Record<string, Operation>> = JSON.parse(document.text).paths;
  for (const [path, operations] of Object.entries(paths)) {
    for (const [method, { parameters, requestBody, responses }] of Object.entries(operations)) {
      const route = `${method.toUpperCase()} ${path}`;
      const parts = [
        ...parameters.filter((each) => each.in !== 'path').map((each) => `${each.in} ${each.name}`),
        ...bodyKeys('request', requestBody),
        ...bodyKeys('response', responses['2XX']),
      ];
      entries.push(route, ...parts.map((part) => `${route}: ${part}`));
    }
  }
  return entries;
}

function bodyKeys(side: string, { content = {} }: Content = {}): string[] {
  return Object.entries(content).flatMap(([type, { schema }]) => [
    `${side} ${type}`,
    ...schemaKeys(schema, `${side} `),
  ]);
}

function schemaKeys({ properties = {}, items, anyOf = [] }: Schema, path: string): string[] {
  return [
    ...Object.entries(properties).flatMap(([key, each]) => [`${path}.${key}`, ...schemaKeys(each, `${path}.${key}`)]),
    ...(items === undefined ? [] : schemaKeys(items, `${path}[]`)),
    ...anyOf.flatMap((each) => schemaKeys(each, path)),
  ];
}
