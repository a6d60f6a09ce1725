import { FlotillaError, toFlotillaError } from '../../base/index.ts';
import type { ClientDuplex, RpcClient, RpcService } from '../../grpc-transport/index.ts';
import { connected } from './connected.ts';

export interface DuplexEvents<Response> {
  onResponse(response: Response): void;
  /** Called once, unless the call was closed or never opened. */
  onEnd(failure: FlotillaError | undefined): void;
}

/** A Produce or Consume call, within a session or as a plain call. */
export interface DuplexCall<Request> {
  /** Nothing may be sent before this resolves. Rejects with UNREACHABLE, CANCELLED or the node's error. */
  readonly opened: Promise<void>;
  /** The connection that carries the call. */
  readonly connection: Pick<RpcClient<RpcService>, 'address' | 'unaryOf'>;
  /** `written` runs when the response timeout should start. The caller limits the number of requests in flight. */
  send(request: Request, written?: () => void): void;
  /** Writes what was sent in this turn of the event loop, if the call would otherwise batch it. */
  flush?(): void;
  /** Half-closes the call. Responses continue to arrive. */
  end(): void;
  /** Abandons the call. Nothing is reported afterwards. */
  close(): void;
}

/** Whether the node may be cut off from its cluster, so that another node could serve the call. */
export function isUnserved({ code }: FlotillaError): boolean {
  return code === 'NO_LEADER' || code === 'NOT_READY';
}

export function closedBeforeOpen(): FlotillaError {
  return new FlotillaError('CANCELLED', 'the call was cancelled locally');
}

/** Adapts a plain call, and closes its connection at the end. */
export function plainCall<Request, Response>(
  connection: Pick<RpcClient<RpcService>, 'address' | 'unaryOf' | 'waitForReady' | 'close'>,
  call: ClientDuplex<Request, Response>,
  timeoutMs: number,
  events: DuplexEvents<Response>,
): DuplexCall<Request> {
  let isOver = false;
  const close = (): void => {
    isOver = true;
    call.cancel();
    connection.close();
  };
  const ended = (failure?: FlotillaError): void => {
    if (isOver) return;
    close();
    events.onEnd(failure);
  };
  const opened = connected(connection, call, timeoutMs).then(() => {
    if (isOver) throw closedBeforeOpen();
    call
      .receive((response) => (isOver ? undefined : events.onResponse(response)))
      .then(
        () => ended(),
        (error: unknown) => ended(toFlotillaError(error)),
      );
  });
  opened.catch(close);
  return {
    opened,
    connection,
    close,
    send: (request, written) => void call.send(request, written),
    end: () => call.end(),
  };
}
