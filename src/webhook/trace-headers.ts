type Fields = Readonly<Record<string, string>>;

/** W3C Trace Context: version, trace id, parent id and flags. Version ff and ids of all zeros are invalid. */
const TRACEPARENT = /^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/;
const TRACESTATE = /^[ -~]{1,512}$/;

/** An event's trace context as request headers. Any producer can write metadata, so invalid values are omitted. */
export function traceHeaders({ traceparent = '', tracestate = '' }: Fields = {}): Fields {
  if (!TRACEPARENT.test(traceparent)) return {};
  return TRACESTATE.test(tracestate) ? { traceparent, tracestate } : { traceparent };
}
