/**
 * Release 0.1.0a declared some fields `optional` and gave an explicit 0 a meaning. The .proto files now avoid that
 * keyword, which older versions of protoc reject, so the generated decoders cannot tell 0 from an absent field.
 */
import { present } from '../../base/index.js';
import type { RpcService } from '../../rpc/index.js';

type RequestType = RpcService['methods'][string]['requestType'];
type Reader = Parameters<RequestType['decode']>[0];

/** Lists a request's fields on demand, because only those of 0.1.0 clients are ever needed. */
const presentFields = new WeakMap<object, () => number[]>();

/**
 * Returns `service` with a decoder for `method` that records which fields were sent. With `nestedField`, it records the
 * fields of that nested message instead.
 */
export function trackingPresence<Service extends RpcService>(
  service: Service,
  method: keyof Service['methods'] & string,
  nestedField?: number,
): Service {
  const definition = present(service.methods[method], method);
  const decode = (reader: Reader): unknown => {
    const start = reader.pos;
    const request = definition.requestType.decode(reader) as object;
    const end = reader.pos;
    presentFields.set(request, () => {
      reader.pos = start;
      return [...fieldNumbers(reader, end, nestedField)];
    });
    return request;
  };
  const requestType = { ...definition.requestType, decode };
  return { ...service, methods: { ...service.methods, [method]: { ...definition, requestType } } };
}

/** Whether a request decoded by {@link trackingPresence} contained this field. */
export function wasSent(request: object, field: number): boolean {
  return presentFields.get(request)?.().includes(field) === true;
}

function* fieldNumbers(reader: Reader, end: number, nestedField?: number): Generator<number> {
  while (reader.pos < end) {
    const [field, wireType] = reader.tag();
    if (field === nestedField) {
      const length = reader.uint32();
      yield* fieldNumbers(reader, reader.pos + length);
    } else {
      reader.skip(wireType, field);
      if (nestedField === undefined) yield field;
    }
  }
}
