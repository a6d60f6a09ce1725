import {
  createServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { Webhook } from 'standardwebhooks';

/** A request that came to a receiver. */
export interface Received {
  /** The header `webhook-id`. */
  readonly id: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** What it answers: a status, or by itself. */
type Answer = number | ((response: ServerResponse) => void);

/** A target of webhooks in this process. */
export class Receiver {
  /** All that have come, in order. */
  readonly requests: Received[] = [];
  /** Requests that it has at the same time, at most. */
  mostAtOnce = 0;
  /** That were made to it. */
  connections = 0;
  private readonly server: Server;
  private atOnce = 0;

  private constructor(answer: (request: Received, count: number) => Answer | Promise<Answer>) {
    this.server = createServer((request, response) => void this.take(request, response, answer));
    // A test that has failed ends all the same.
    this.server.unref();
    this.server.on('connection', () => this.connections++);
  }

  /** `answer` is told how many requests have come, this one included. */
  static async start(
    answer: (request: Received, count: number) => Answer | Promise<Answer> = () => 204,
    port = 0,
  ): Promise<Receiver> {
    const receiver = new Receiver(answer);
    await new Promise<void>((resolve) => receiver.server.listen(port, '127.0.0.1', resolve));
    return receiver;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}/hook`;
  }

  get ids(): string[] {
    return this.requests.map(({ id }) => id);
  }

  closeConnections(): void {
    this.server.closeAllConnections();
  }

  async stop(): Promise<void> {
    this.server.closeAllConnections();
    await new Promise((resolve) => this.server.close(resolve));
  }

  private async take(
    request: IncomingMessage,
    response: ServerResponse,
    answer: (request: Received, count: number) => Answer | Promise<Answer>,
  ): Promise<void> {
    this.mostAtOnce = Math.max(this.mostAtOnce, ++this.atOnce);
    response.once('close', () => this.atOnce--);
    const { headers } = request;
    const received = { id: String(headers['webhook-id']), headers, body: await text(request) };
    this.requests.push(received);
    const answered = await answer(received, this.requests.length);
    if (typeof answered === 'number') response.writeHead(answered).end(`status ${answered}`);
    else answered(response);
  }
}

/** The body, as a receiver that follows Standard Webhooks takes it. Throws where it is not signed with the secret. */
export function verified({ body, headers }: Received, secret: string): unknown {
  return new Webhook(secret).verify(body, headers as Record<string, string>);
}
