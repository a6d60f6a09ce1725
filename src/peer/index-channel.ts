import { FlotillaError, groupId } from '../base/index.ts';
import type { proto } from '../codecs/index.ts';
import type { ClientDuplex, DuplexStream, RpcClient } from '../grpc-transport/index.ts';
import { noteDroppedBuffers } from '../platform/index.ts';
import type { IndexRequest, IndexResponse, PeerEvents } from '../stream/index.ts';
import type { CallerHandshake } from './handshake.ts';

/** The replicas of a new node copy their indexes one after the other, and share a connection if the gaps are short. */
const IDLE_MS = 2000;

export interface IndexChannelOptions {
  /** A dedicated connection, so that files do not delay appends. The channel closes it. */
  readonly client: RpcClient<typeof proto.PeerServiceDefinition>;
  readonly handshake: CallerHandshake;
  readonly vouchers: () => proto.Voucher[];
}

/** A `FetchIndex` stream to one peer. Its responses arrive in the order of the requests. */
export class IndexChannel {
  /** Why the channel has ended. Undefined while it is usable. */
  failure: FlotillaError | undefined;
  private readonly client: IndexChannelOptions['client'];
  private readonly call: ClientDuplex<proto.FetchIndexRequest, proto.FetchIndexResponse>;
  private readonly proved: Promise<void>;
  /** `PeerIndexes` limits their number. */
  private readonly pending: { resolve(response: IndexResponse): void; reject(error: FlotillaError): void }[] = [];
  private readonly idle = setTimeout(() => this.pending.length === 0 && this.close(), IDLE_MS).unref();

  constructor({ client, handshake, vouchers }: IndexChannelOptions) {
    const call = client.duplex('fetchIndex', { metadata: handshake.metadata });
    this.client = client;
    this.call = call;
    this.proved = new Promise((resolve) => {
      const prove = (): void => {
        this.send({ proof: handshake.proof(vouchers()), group: 0, name: '', position: 0, bytes: 0 });
        resolve();
      };
      handshake.proveOn(call, prove, (refusal) => this.close(refusal));
    });
    const onResponse = (response: IndexResponse): void => {
      if (!handshake.isProved) return;
      this.idle.refresh();
      noteDroppedBuffers(response.content.byteLength);
      this.pending.shift()?.resolve(response);
    };
    call.receive(onResponse).then(
      () => this.close(),
      (error: unknown) => this.close(error instanceof FlotillaError ? error : undefined),
    );
  }

  /** Aborting `signal` closes the channel. */
  fetch(request: IndexRequest, signal: AbortSignal): Promise<IndexResponse> {
    signal.addEventListener('abort', () => this.close());
    void this.proved.then(() => this.send({ proof: undefined, ...request }));
    return new Promise((resolve, reject) => this.pending.push({ resolve, reject }));
  }

  close(failure = new FlotillaError('UNREACHABLE', 'the connection to the peer was closed')): void {
    if (this.failure !== undefined) return;
    this.failure = failure;
    clearTimeout(this.idle);
    for (const { reject } of this.pending.splice(0)) reject(failure);
    this.call.cancel();
    this.client.close();
  }

  private send(request: proto.FetchIndexRequest): void {
    if (this.failure === undefined) void this.call.send(request);
  }
}

/** Answers one request. The caller awaits it before it reads the next, so a copy takes one piece of memory here. */
export async function answerFetch(
  stream: DuplexStream<proto.FetchIndexRequest, proto.FetchIndexResponse>,
  { group, name, position, bytes }: proto.FetchIndexRequest,
  events: Pick<PeerEvents, 'onFetchIndex'>,
): Promise<void> {
  const { runs, content } = await events.onFetchIndex({ group: groupId(group), name, position, bytes });
  await stream.send({ runs: [...runs], content });
  noteDroppedBuffers(content.byteLength);
}
