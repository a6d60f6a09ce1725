import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { proto } from '../../../src/codecs/index.ts';

/** The size of an HTTP/2 frame header, which contains the frame's length and type. */
const FRAME_HEADER_BYTES = 9;
const DATA_FRAME = 0;
const GRPC_PREFIX_BYTES = 5;

/** The empty message that opens a session and the credit that opens its call are not responses, just like headers. */
function isResponse(frame: Buffer): boolean {
  if (frame.length <= FRAME_HEADER_BYTES + GRPC_PREFIX_BYTES || frame[3] !== DATA_FRAME) return false;
  try {
    const [first, ...others] = proto.SessionResponse.decode(
      frame.subarray(FRAME_HEADER_BYTES + GRPC_PREFIX_BYTES),
    ).frames;
    return others.length > 0 || first?.kind !== proto.FrameKind.UNSPECIFIED || first.creditBytes === 0;
  } catch {
    return true;
  }
}

/**
 * A TCP proxy that resets the connection instead of forwarding every nth response. The node has received the request,
 * but the caller never learns the outcome.
 */
export class ResponseDropper {
  /** The number of dropped responses. */
  dropped = 0;
  private readonly server: Server;
  private readonly targetPort: number;
  private readonly every: number;
  private readonly sockets = new Set<Socket>();
  private responses = 0;

  private constructor(server: Server, targetPort: number, every: number) {
    this.server = server;
    this.targetPort = targetPort;
    this.every = every;
    server.on('connection', (caller) => this.through(caller));
  }

  static async to(targetPort: number, { every }: { readonly every: number }): Promise<ResponseDropper> {
    const server = createServer({ noDelay: true });
    const dropper = new ResponseDropper(server, targetPort, every);
    server.listen({ port: 0, host: '127.0.0.1' });
    await once(server, 'listening');
    return dropper;
  }

  get port(): number {
    const address = this.server.address() as AddressInfo;
    return address.port;
  }

  async close(): Promise<void> {
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
    await once(this.server, 'close');
  }

  private through(caller: Socket): void {
    const target = connect({ port: this.targetPort, host: '127.0.0.1', noDelay: true });
    const end = (): void => {
      caller.resetAndDestroy();
      target.destroy();
    };
    for (const socket of [caller, target]) {
      this.sockets.add(socket);
      socket.on('error', end);
      socket.once('close', () => {
        this.sockets.delete(socket);
        end();
      });
    }
    caller.pipe(target);
    let waiting: Buffer = Buffer.alloc(0);
    target.on('data', (bytes: Buffer) => {
      waiting = Buffer.concat([waiting, bytes]);
      while (waiting.length >= FRAME_HEADER_BYTES) {
        const frameBytes = FRAME_HEADER_BYTES + waiting.readUIntBE(0, 3);
        if (waiting.length < frameBytes) return;
        if (isResponse(waiting.subarray(0, frameBytes)) && ++this.responses % this.every === 0) {
          this.dropped++;
          end();
          return;
        }
        caller.write(waiting.subarray(0, frameBytes));
        waiting = waiting.subarray(frameBytes);
      }
    });
  }
}
