import type { IncomingHttpHeaders } from 'node:http';
import { type Caller, type ErrorCode, stringifyJson } from '../../base/index.js';
import { JSON_TYPE } from '../events/json-texts.js';
import { type Parameters, parseQuery, type QueryOf, type Schema } from '../openapi/schema.js';
import type { RequestBody } from '../server/request-body.js';
import type { JsonSocket } from '../websocket/json-socket.js';

export type Method = 'GET' | 'POST' | 'PATCH' | 'DELETE';

/** A request, as routes see it. */
export interface Request {
  /** What stands in the path where the route has a name in braces. */
  readonly names: Readonly<Record<string, string>>;
  readonly query: URLSearchParams;
  /** The path as the caller sees it, including the prefix of a reverse proxy. Build links from it. */
  readonly publicPath: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: RequestBody;
  readonly caller: Caller;
  /** IP address of the caller. */
  readonly address: string;
  /** Aborted when the caller is gone, or has its answer. */
  readonly signal: AbortSignal;
  /** Where it asks for a websocket. */
  readonly upgrade: Upgrade | undefined;
  /** Monotonic: the request was sent later than this. */
  readonly sentAfterMs: number;
}

export interface Send {
  /** Sends a piece. A promise where the caller's pace has to be waited for: CANCELLED when the caller is gone. */
  (piece: string | Uint8Array): Promise<void> | undefined;
  /** A promise where a piece would wait in memory, because callers have not taken what was sent to them. */
  readonly whenOpen: () => Promise<void> | undefined;
}

export interface Answer {
  readonly status: number;
  readonly contentType: string;
  /** Further ones. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The whole text, or a function that sends it in pieces; until the first one the request can still be refused. */
  readonly body: string | ((send: Send) => Promise<void>);
  /** Sent every 15 s between pieces, so that nobody takes the connection for dead. */
  readonly heartbeat?: string;
}

/** What the OpenAPI document tells of a route that has one. */
export interface Operation {
  /** The same call over gRPC, by which the log names it: `StreamService/CreateStream`. */
  readonly call: string;
  /** Its name, where it is not that of the call. */
  readonly id?: string;
  readonly summary: string;
  /** It takes also callers that do not say who they are: NOBODY. */
  readonly isOpen?: true;
  /** It is a websocket, of which OpenAPI knows nothing. */
  readonly isSocket?: true;
  readonly query?: Parameters;
  readonly headers?: Readonly<Record<string, Schema>>;
  /** Schemas by content type. */
  readonly body?: Readonly<Record<string, Schema>>;
  /** What it answers as JSON; absent: an empty object. */
  readonly answer?: Schema;
  /** Schemas by content type; that of NDJSON describes one line. */
  readonly otherAnswers?: Readonly<Record<string, Schema>>;
}

/** What a caller may do that has opened a websocket, and what is told of it. */
export interface Upgrade {
  /** Rejects with CANCELLED where it was none after all. */
  readonly accept: () => Promise<JsonSocket>;
  /** IP:PORT of the caller. */
  readonly address: string;
  /** Lets it say who it is once it is connected. Throws UNAUTHENTICATED. */
  readonly authenticate: (credential: string) => Caller;
  /** Hears how each call ended that it makes, by the name that it has over gRPC. */
  readonly onAnswered: (call: string, code: ErrorCode | 'OK') => void;
}

export interface Route {
  readonly method: Method;
  /** As OpenAPI writes it: `/v1/streams/{stream}`. */
  readonly path: string;
  readonly operation?: Operation;
  /** Its response is constant, so it is served under any `Host`. */
  readonly isLiveness?: true;
  /** Resolves with nothing where a websocket has had its answers. */
  readonly run: (request: Request) => Promise<Answer | undefined>;
}

/** A route of the API, whose query is parsed by what the OpenAPI document tells of it. */
export function apiRoute<const P extends Parameters = Record<never, never>>(
  method: Method,
  path: string,
  operation: Operation & { readonly query?: P },
  run: (request: Request, query: QueryOf<P>) => Promise<Answer>,
): Route {
  const parameters = operation.query ?? ({} as P);
  const isQueryOnly = operation.query !== undefined && operation.body === undefined;
  const checked: Route['run'] = async (request) => {
    if (isQueryOnly) await request.body.requireEmpty(Object.keys(parameters));
    return run(request, parseQuery(parameters, request.query));
  };
  return { method, path, operation, run: checked };
}

export function json(status: number, value: unknown, contentType = JSON_TYPE): Answer {
  return { status, contentType, body: `${stringifyJson(value)}\n` };
}

/** Writes an object with one list that may be long, and behind it what is known only then. */
export class JsonList {
  private readonly send: Send;
  private before: string;

  constructor(name: string, send: Send) {
    this.send = send;
    this.before = `{${JSON.stringify(name)}:[`;
  }

  add(items: readonly unknown[]): ReturnType<Send> {
    return this.addEncoded(items.map((item) => JSON.stringify(item)).join(',\n'));
  }

  /** Adds JSON values that are separated by commas. */
  addEncoded(items: string | Uint8Array): ReturnType<Send> {
    if (items.length === 0) return undefined;
    const piece = prefixed(this.before, items);
    this.before = ',\n';
    return this.send(piece);
  }

  end(rest: Readonly<Record<string, unknown>>): ReturnType<Send> {
    const begin = this.before === ',\n' ? '' : this.before;
    const last = JSON.stringify(rest).slice(1);
    return this.send(`${begin}]${last === '}' ? '' : ','}${last}\n`);
  }
}

export function prefixed(prefix: string, piece: string | Uint8Array): string | Uint8Array {
  return typeof piece === 'string' ? prefix + piece : Buffer.concat([Buffer.from(prefix), piece]);
}

interface Place {
  readonly segments: readonly string[];
  readonly routes: Map<string, Route>;
}

export interface Found {
  readonly names: Readonly<Record<string, string>>;
  /** Routes by method. */
  readonly routes: ReadonlyMap<string, Route>;
}

/** Finds what is served at a path. The names that it returns are still percent-encoded. */
export class Router {
  private readonly places = new Map<string, Place>();

  constructor(routes: readonly Route[]) {
    for (const route of routes) {
      const place = this.places.get(route.path) ?? { segments: route.path.split('/'), routes: new Map() };
      this.places.set(route.path, place);
      place.routes.set(route.method, route);
    }
  }

  find(path: string): Found | undefined {
    const written = path.split('/');
    for (const { segments, routes } of this.places.values()) {
      const names = namesIn(segments, written);
      if (names !== undefined) return { names, routes };
    }
    return undefined;
  }
}

function namesIn(segments: readonly string[], written: readonly string[]): Record<string, string> | undefined {
  if (segments.length !== written.length) return undefined;
  const names: Record<string, string> = {};
  for (const [at, segment] of segments.entries()) {
    const text = written[at] ?? '';
    if (segment.startsWith('{') && text !== '') names[segment.slice(1, -1)] = text;
    else if (segment !== text) return undefined;
  }
  return names;
}
