import { randomBytes } from 'node:crypto';
import { FlotillaError, LIMITS, type NodeInstance } from '../base/index.ts';
import { instanceOf, isSignedBy, type NodeKey, type proto } from '../codecs/index.ts';
import type { CallContext, ClientDuplex, ClientReadable, DuplexStream, OnMessage } from '../grpc-transport/index.ts';
import { type BootHistory, bootMetadata, foreign, type Hello, helloMetadata, seenBootsMetadata } from './hello.ts';
import type { MigratedKeys } from './migrated-keys.ts';

/*
 * Every stream between nodes starts with a handshake in which each side proves its identity. Instances and cluster ids
 * are public. An instance is the fingerprint of a public key, and the proof is a signature with its private key. The
 * signature covers the caller's metadata (including its nonce), the method and the callee's nonce, so it is valid for
 * only one stream and cannot be replayed.
 *
 *     caller                                   callee
 *     metadata: hello, key, nonce      ──▶
 *                                      ◀──     headers: key, nonce, proof, boots
 *     first message: proof             ──▶
 *
 * The handshake authenticates the two nodes. Only TLS prevents a third party from tampering with later messages.
 */

const NONCE_BYTES = 16;
const KEY = 'flotilla-key';
const NONCE = 'flotilla-nonce';
const PROOF = 'flotilla-proof';

type Role = 'caller' | 'callee';

/** Builds the text to sign. Metadata cannot contain line breaks, so the encoding is unambiguous. */
function signedText(role: Role, method: string, fields: Readonly<Record<string, string>>, calleeNonce: string): string {
  const lines = Object.entries(fields).map(([key, value]) => `${key}: ${value}`);
  return ['flotilla handshake 1', role, method, ...lines.sort(), calleeNonce].join('\n');
}

/** The caller's side of the handshake for one stream. */
export class CallerHandshake {
  /** The metadata with which to open the stream. */
  readonly metadata: Readonly<Record<string, string>>;
  private readonly signed: Readonly<Record<string, string>>;
  private readonly wanted: NodeInstance;
  private readonly key: NodeKey;
  private readonly method: string;
  private readonly migratedKeys: MigratedKeys | undefined;
  private calleeNonce: string | undefined;

  constructor(hello: Hello, key: NodeKey, method: string, migratedKeys?: MigratedKeys) {
    this.migratedKeys = migratedKeys;
    this.key = key;
    this.method = method;
    this.wanted = hello.wanted;
    const fields = { [KEY]: key.publicKey.toHex(), [NONCE]: randomBytes(NONCE_BYTES).toString('hex') };
    this.signed = { ...helloMetadata(hello), ...fields };
    // Relayed calls are frequent, and follow a link that the callee has already accepted.
    this.metadata = method === 'Relay' ? this.signed : { ...this.signed, ...seenBootsMetadata(hello) };
  }

  /** Whether the callee has proved that it is the intended node. Nothing from it may be trusted before that. */
  get isProved(): boolean {
    return this.calleeNonce !== undefined;
  }

  /** Verifies the response headers. Throws FOREIGN_NODE unless they prove that the callee is the intended node. */
  verifyHeaders(header: (key: string) => string | undefined): void {
    const publicKey = Buffer.from(header(KEY) ?? '', 'hex');
    const nonce = header(NONCE) ?? '';
    const text = signedText('callee', this.method, this.signed, nonce);
    const proof = Buffer.from(header(PROOF) ?? '', 'hex');
    if (!isValid({ instance: this.wanted.instance, publicKey, signature: proof }, text, this.migratedKeys))
      throw foreign(`the remote node failed to prove that it is actor ${this.wanted.actor}`);
    this.calleeNonce = nonce;
  }

  /** Calls `prove` once the callee's headers are verified, or `onFailure` if they are invalid. */
  proveOn(call: ClientReadable<unknown>, prove: () => void, onFailure: (failure: FlotillaError) => void): void {
    call.onHeaders((header) => {
      try {
        this.verifyHeaders(header);
        prove();
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        onFailure(error);
      }
    });
  }

  /** Returns the proof to send in the first message. */
  proof(vouchers: proto.Voucher[] = []): proto.Proof {
    return { signature: this.signature(), vouchers };
  }

  /** Signs the handshake with this node's key or its predecessor's. Must be called after {@link verifyHeaders}. */
  signature(key = this.key): Uint8Array {
    if (this.calleeNonce === undefined) throw foreign(`actor ${this.wanted.actor} has not proved its identity yet`);
    return key.sign(signedText('caller', this.method, this.signed, this.calleeNonce));
  }
}

interface Claim {
  readonly instance: string;
  readonly publicKey: Uint8Array;
  readonly signature: Uint8Array;
}

function isValid({ instance, publicKey, signature }: Claim, text: string, keys: MigratedKeys | undefined): boolean {
  if (!isSignedBy(publicKey, text, signature)) return false;
  return instanceOf(publicKey) === instance || keys?.accept(instance, publicKey) === true;
}

/** The callee's side of the handshake for one stream. */
export class CalleeHandshake {
  readonly hello: Hello;
  private readonly callerMetadata: Readonly<Record<string, string>>;
  private readonly method: string;
  private readonly migratedKeys: MigratedKeys | undefined;
  private readonly nonce = randomBytes(NONCE_BYTES).toString('hex');

  /** Sends the response headers, which prove this node's identity to the caller. */
  constructor(
    call: CallContext,
    hello: Hello,
    self: BootHistory & { readonly key: NodeKey },
    method: string,
    migratedKeys?: MigratedKeys,
  ) {
    this.migratedKeys = migratedKeys;
    this.hello = hello;
    this.method = method;
    const { key } = self;
    const names = [...Object.keys(helloMetadata(hello)), KEY, NONCE];
    this.callerMetadata = Object.fromEntries(names.map((name) => [name, call.metadata(name) ?? '']));
    const proof = key.sign(signedText('callee', method, this.callerMetadata, this.nonce));
    // Only a probe reads the boots, and it calls `Deliver`.
    const boots = method === 'Deliver' && bootMetadata(self);
    call.sendHeaders({ [KEY]: key.publicKey.toHex(), [NONCE]: this.nonce, [PROOF]: proof.toHex(), ...boots });
  }

  /** Throws FOREIGN_NODE unless the caller has the key of the instance that it claims. */
  requireProof(proof: proto.Proof | undefined): proto.Proof {
    const { actor, instance } = this.hello;
    if (proof === undefined) throw foreign('the caller failed to prove its identity');
    const publicKey = Buffer.from(this.callerMetadata[KEY] ?? '', 'hex');
    if (!this.isProvedBy({ instance, publicKey, signature: proof.signature }))
      throw foreign(`the caller failed to prove that it is actor ${actor} with the data directory ${instance}`);
    return proof;
  }

  /** Whether the caller has the key of this instance. */
  isProvedBy(claim: Claim): boolean {
    return isValid(claim, signedText('caller', this.method, this.callerMetadata, this.nonce), this.migratedKeys);
  }
}

/** Sends one request, built after the callee has proved its identity, and resolves when the callee ends the call. */
export function receiveAfterHandshake<Request, Response>(
  call: ClientDuplex<Request, Response>,
  handshake: CallerHandshake,
  request: () => Request,
  onResponse: OnMessage<Response>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let isProved = false;
    const prove = (): void => {
      isProved = true;
      void call.send(request());
      call.end();
    };
    handshake.proveOn(call, prove, (failure) => {
      reject(failure);
      call.cancel();
    });
    call.receive((response) => (isProved ? onResponse(response) : undefined)).then(resolve, reject);
  });
}

/** Like {@link receiveAfterHandshake}, and resolves with the single response. */
export function callAfterHandshake<Request, Response>(
  call: ClientDuplex<Request, Response>,
  handshake: CallerHandshake,
  request: () => Request,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    receiveAfterHandshake(call, handshake, request, (response) => resolve(response)).then(
      () => reject(new FlotillaError('OUTCOME_UNKNOWN', 'the other node ended the call without an answer')),
      reject,
    );
  });
}

/** Receives the single request of a `callAfterHandshake` call. Rejects with FOREIGN_NODE on timeout. */
export async function firstRequestOf<Request>(stream: DuplexStream<Request, unknown>): Promise<Request> {
  return await new Promise((resolve, reject) => {
    const late = (): void => reject(foreign('the caller did not prove its identity in time'));
    setTimeout(late, LIMITS.peerDialTimeoutMs).unref();
    const onRequest = (request: Request): Promise<void> => {
      resolve(request);
      // Never resolves, so further messages are not read.
      return new Promise(() => undefined);
    };
    stream
      .receive(onRequest)
      .then(() => reject(foreign('the caller ended the call before proving its identity')), reject);
  });
}
