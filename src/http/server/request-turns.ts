import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { LIMITS } from '../../base/index.js';
import { CallPace } from '../../rpc/index.js';

/**
 * Lets requests begin: those of one connection one after the other, and no more in one turn of the event loop than
 * there is time for. Node.js hands over at once all that a connection has sent, and never tells a request behind the
 * first that its caller is gone.
 */
export class RequestTurns {
  private readonly pace = new CallPace();
  /** What each connection waits for; the first is being answered. */
  private readonly pipelines = new WeakMap<Socket, (() => void)[]>();

  /** Requests of all connections that wait behind another one. */
  private waiting = 0;

  /** Calls `answer` when its turn has come, unless the caller is gone by then. */
  request({ socket }: IncomingMessage, response: ServerResponse, answer: () => void): void {
    const pipeline = this.pipelines.get(socket) ?? this.newPipeline(socket);
    const isBehind = pipeline.length > 0;
    if (pipeline.length === LIMITS.httpPipelinedRequests || (isBehind && this.waiting >= LIMITS.httpWaitingRequests))
      socket.destroy();
    if (socket.destroyed) return;
    response.once('close', () => {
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

  /** The same for one that takes the connection over. One that does so before it has all its answers is cut. */
  upgrade({ socket }: IncomingMessage, answer: () => void): void {
    if ((this.pipelines.get(socket)?.length ?? 0) > 0) socket.destroy();
    else this.begin(socket, answer);
  }

  private begin(socket: Socket, answer: () => void): void {
    this.pace.run(socket, () => {
      if (!socket.destroyed) answer();
    });
  }
}
