import { JSON_TYPE } from '../events/json-texts.ts';
import { json, type RouteResponse, type Send } from './route.ts';

/** A response that keeps the type of its JSON body, so that `apiRoute` can compare it with the schema. */
export class TypedResponse<Body> {
  declare protected readonly bodyType: Body;
  readonly encoded: RouteResponse;

  constructor(encoded: RouteResponse) {
    this.encoded = encoded;
  }
}

export function created<const Body>(body: Body): TypedResponse<Body> {
  return new TypedResponse(json(201, body));
}

/** Streams one of the route's `otherResponses`, whose content the compiler cannot check. */
export function otherFormat<Type extends string>(
  contentType: Exclude<Type, typeof JSON_TYPE>,
  body: (send: Send) => Promise<void>,
  heartbeat?: string,
): TypedResponse<never> {
  return new TypedResponse({ status: 200, contentType, body, ...(heartbeat !== undefined && { heartbeat }) });
}

export interface ListWriter<Item> {
  readonly add: (items: readonly Item[]) => ReturnType<Send>;
  /** Adds JSON values that are separated by commas. */
  readonly addEncoded: (items: string | Uint8Array) => ReturnType<Send>;
  readonly whenOpen: Send['whenOpen'];
}

/** Streams a JSON object with one potentially long array, followed by the fields that `write` returns. */
export function streamedList<Name extends string, Item, ItemJson, Rest extends object>(
  name: Name,
  toJson: (item: Item) => ItemJson,
  write: (list: ListWriter<Item>) => Promise<Rest>,
): TypedResponse<NoInfer<Record<Name, ItemJson[]> & Rest>> {
  const body = async (send: Send): Promise<void> => {
    let before = `{${JSON.stringify(name)}:[`;
    const addEncoded: ListWriter<Item>['addEncoded'] = (items) => {
      if (items.length === 0) return undefined;
      const piece = prefixed(before, items);
      before = ',\n';
      return send(piece);
    };
    const add: ListWriter<Item>['add'] = (items) =>
      addEncoded(items.map((item) => JSON.stringify(toJson(item))).join(',\n'));
    const rest = JSON.stringify(await write({ add, addEncoded, whenOpen: send.whenOpen })).slice(1);
    await send(`${before === ',\n' ? '' : before}]${rest === '}' ? '' : ','}${rest}\n`);
  };
  return new TypedResponse({ status: 200, contentType: JSON_TYPE, body });
}

export function prefixed(prefix: string, piece: string | Uint8Array): string | Uint8Array {
  return typeof piece === 'string' ? prefix + piece : Buffer.concat([Buffer.from(prefix), piece]);
}
