import { type FlotillaError, toFlotillaError } from '../../base/index.js';
import { type ConnectionOptions, RpcClient } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { connected } from './connected.js';

export interface ProduceCallEvents {
  onResponse(response: proto.ProduceResponse): void;
  /** Called once, unless the call was closed or never opened. */
  onEnd(failure: FlotillaError | undefined): void;
}

/** One Produce call, on its own connection or on a shared one. */
export interface ProduceCall {
  /** Whether many other producers are waiting for responses on the same connection. */
  readonly isCrowded: boolean;
  /** `written` runs when the response timeout should start. The caller limits the number of requests in flight. */
  send(request: proto.ProduceRequest, written: () => void): void;
  /** Ends the call. Nothing is reported afterwards. */
  close(): void;
}

/** How long a node has to end a closed call before it is cancelled. */
const CLOSE_GRACE_MS = 1000;

/** Opens a Produce call on a dedicated connection. */
export async function openDedicatedCall(
  address: string,
  options: ConnectionOptions,
  timeoutMs: number,
  events: ProduceCallEvents,
): Promise<ProduceCall> {
  const client = new RpcClient(proto.EventServiceDefinition, address, options);
  const call = client.duplex('produce');
  try {
    await connected(client, call, timeoutMs);
  } catch (error) {
    call.cancel();
    client.close();
    throw error;
  }
  let isOver = false;
  const ended = (failure?: FlotillaError): void => {
    if (isOver) return;
    isOver = true;
    client.close();
    events.onEnd(failure);
  };
  call
    .receive((response) => (isOver ? undefined : events.onResponse(response)))
    .then(
      () => ended(),
      (error: unknown) => ended(toFlotillaError(error)),
    );
  return {
    isCrowded: false,
    send: (request, written) => void call.send(request, written),
    close() {
      if (isOver) return;
      isOver = true;
      call.end();
      const goodbye = setTimeout(() => call.cancel(), CLOSE_GRACE_MS);
      void call.ended.then(() => clearTimeout(goodbye));
      client.close();
    },
  };
}
