import { Client, status as GrpcStatus, Metadata, type ServiceError } from '@grpc/grpc-js';
import { type ChannelSecurity, channelPartsOf, NO_SECURITY } from '../../../src/grpc-transport/index.ts';
import type { ClusterNode } from '../processes/cluster-node.ts';

const TIMEOUT_MS = 30_000;

/** How a call ended, as any gRPC client sees it. */
export interface RawOutcome {
  /** Name of the gRPC status. */
  readonly status: string;
  /** The Flotilla error code from the trailers. */
  readonly code: string | undefined;
  readonly message: string;
  readonly responses: number;
}

/** Sends arbitrary bytes, valid or not, to a node's gRPC methods. */
export class RawCaller {
  private readonly client: Client;

  private readonly headers: Readonly<Record<string, string>>;

  /** `security` is required if the cluster has a key. */
  constructor(node: ClusterNode, security: ChannelSecurity = NO_SECURITY) {
    const parts = channelPartsOf(security);
    const options = { 'grpc.max_send_message_length': -1, ...parts.options };
    this.client = new Client(node.address, parts.credentials, options);
    this.headers = security.headers;
  }

  /** Sends messages to a method, such as `EventService/Append`, and waits for the call to end. */
  async call(method: string, ...messages: readonly Uint8Array[]): Promise<RawOutcome> {
    const call = this.client.makeBidiStreamRequest(
      method.startsWith('/') ? method : `/flotilla.v1.${method}`,
      (bytes: Uint8Array) => Buffer.from(bytes),
      (bytes: Buffer) => bytes,
      this.metadata(),
      { deadline: Date.now() + TIMEOUT_MS },
    );
    let responses = 0;
    let failure: ServiceError | undefined;
    call.on('data', () => responses++);
    call.on('error', (error: ServiceError) => {
      failure = error;
    });
    for (const message of messages) call.write(message);
    call.end();
    await new Promise((resolve) => call.on('status', resolve));
    const [code] = failure?.metadata.get('flotilla-code') ?? [];
    return {
      status: GrpcStatus[failure?.code ?? GrpcStatus.OK],
      code: code === undefined ? undefined : String(code),
      message: failure?.details ?? '',
      responses,
    };
  }

  private metadata(): Metadata {
    const metadata = new Metadata();
    for (const [name, value] of Object.entries(this.headers)) metadata.set(name, value);
    return metadata;
  }

  close(): void {
    this.client.close();
  }
}
