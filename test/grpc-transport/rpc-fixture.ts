import type { TestContext } from 'node:test';
import { VERSION_11 } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { type Handlers, RpcClient } from '../../src/grpc-transport/index.ts';
import { RpcServer, type RpcServerOptions } from '../../src/grpc-transport/server.ts';
import { freePort } from '../support/processes/free-ports.ts';

type EventService = typeof proto.EventServiceDefinition;
type EventHandlers = Handlers<EventService>;

export interface Fixture {
  readonly server: RpcServer;
  readonly client: RpcClient<EventService>;
  readonly address: string;
  readonly internalErrors: { readonly error: unknown; readonly method: string }[];
}

/** The member list of a node that passes the client's version check. */
export async function listMembers(): Promise<proto.ListMembersResponse> {
  return { members: [], highestVersion: VERSION_11, activeVersion: VERSION_11 };
}

/** Starts a server and a client, and closes both after the test. Methods without a given handler fail. */
export async function startFixture(
  context: TestContext,
  handlers: Partial<EventHandlers> = {},
  { open = [], ...options }: Partial<RpcServerOptions> & { readonly open?: readonly (keyof EventHandlers)[] } = {},
): Promise<Fixture> {
  const internalErrors: { error: unknown; method: string }[] = [];
  const server = new RpcServer({
    onInternalError: (error, method) => internalErrors.push({ error, method }),
    ...options,
  });
  const missing = (): Promise<never> => Promise.reject(new Error('this test has no such handler'));
  server.add(
    proto.EventServiceDefinition,
    {
      append: missing,
      publish: missing,
      produce: missing,
      read: missing,
      get: missing,
      findReceipt: missing,
      openProducer: missing,
      ...handlers,
    },
    { open },
  );
  server.add(proto.ClusterServiceDefinition, {
    listMembers,
    getStatus: missing,
    formCluster: missing,
    removeMember: missing,
    transferLeadership: missing,
    drainMember: missing,
    balanceStreams: missing,
  });
  const port = await server.listen('127.0.0.1', await freePort());
  const address = `127.0.0.1:${port}`;
  const client = new RpcClient(proto.EventServiceDefinition, address);
  context.after(async () => {
    client.close();
    await server.close(0);
  });
  return { server, client, address, internalErrors };
}

export const appendRequest = (stream: string): proto.AppendRequest => ({
  stream,
  events: [],
  packed: undefined,
  producer: undefined,
  idempotencyKey: '',
  contentDigest: undefined,
  job: undefined,
  conditions: [],
});

export const appendResponse = (firstId: string): proto.AppendResponse => ({
  receipt: {
    firstId,
    lastId: '',
    count: 1,
    term: 1,
    logIndex: 2,
    replicas: 0,
    isDuplicate: false,
    timestampMs: 0,
    incarnation: '',
    deadLetters: [],
  },
});

export const produceRequest = (requestId: number, body = new Uint8Array(0)): proto.ProduceRequest => ({
  requestId: String(requestId),
  stream: '',
  events: [],
  packed: { body, count: 1, checksum: 0 },
  producer: undefined,
  idempotencyKey: '',
  contentDigest: undefined,
  job: undefined,
  conditions: [],
});

export const produceResponse = (requestId: number): proto.ProduceResponse => ({
  requestId: String(requestId),
  outcome: undefined,
});

export const readResponse = (data: Uint8Array): proto.ReadResponse => ({
  content: { $case: 'batches', value: { batches: [data] } },
});

/** Adds the gRPC length prefix to a message. */
export function framed(bytes: Uint8Array, compressed = false, length = bytes.byteLength): Buffer {
  const prefix = Buffer.from([compressed ? 1 : 0, 0, 0, 0, 0]);
  prefix.writeUInt32BE(length, 1);
  return Buffer.concat([prefix, bytes]);
}
