import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { CallScheduler } from '../../async/index.ts';
import { LIMITS } from '../../base/index.ts';

/**
 * Schedules requests: one at a time per connection, and only as many per event loop iteration as time allows. Node.js
 * emits all pipelined requests at once, and never notifies the queued ones of a disconnect.
 */
export class RequestScheduler {
  private readonly scheduler = new CallScheduler();
  /** The queued requests of each connection. The first is being served. */
  private readonly pipelines = new WeakMap<Socket, (() => void)[]>();

  /** The number of pipelined requests that are waiting, across all connections. */
  private waiting = 0;

  /** Calls `answer` when the request is scheduled, unless the caller has disconnected by then. */
  request({ socket }: IncomingMessage, response: ServerResponse, answer: () => void): void {
    const pipeline = this.pipelines.get(socket) ?? this.newPipeline(socket);
    const isBehind = pipeline.length > 0;
    if (pipeline.length === LIMITS.httpPipelinedRequests || (isBehind && this.waiting >= LIMITS.httpWaitingRequests))
      socket.destroy();
    if (socket.destroyed) return;
    response.once('close', () => {
      // The connection is closing, so no later request could get its response.
      if (!response.shouldKeepAlive) return;
      pipeline.shift();
      const [next] = pipeline;
      if (next === undefined) return;
      this.waiting--;
      this.begin(socket, next);
    });
    pipeline.push(answer);
    if (isBehind) this.waiting++;
    else this.begin(socket, answer);
  }

  private newPipeline(socket: Socket): (() => void)[] {
    const pipeline: (() => void)[] = [];
    this.pipelines.set(socket, pipeline);
    socket.once('close', () => {
      this.waiting -= pipeline.splice(1).length;
    });
    return pipeline;
  }

  /** Schedules an upgrade request. Destroys the connection if earlier responses are still pending. */
  upgrade({ socket }: IncomingMessage, answer: () => void): void {
    if ((this.pipelines.get(socket)?.length ?? 0) > 0) socket.destroy();
    else this.begin(socket, answer);
  }

  private begin(socket: Socket, answer: () => void): void {
    this.scheduler.run(socket, () => {
      if (!socket.destroyed) answer();
    });
  }
}
