import { randomBytes } from 'node:crypto';
import { FlotillaError, LIMITS, type Seat } from '../base/index.js';
import type { CallContext, ClientDuplex, ClientReadable, DuplexStream } from '../rpc/index.js';
import { instanceOf, isSignedBy, type NodeKey, type proto } from '../wire/index.js';
import { foreign, type Hello, helloMetadata } from './hello.js';
import type { MigratedKeys } from './migrated-keys.js';

/*
 * A stream between nodes opens with a handshake, in which each side proves that
 * it is the node that it says it is. Instances and cluster ids are known to
 * everybody that asks; each instance is the fingerprint of a public key, and the
 * proof is a signature by its private key. It is over all that both sides have
 * said: the caller's metadata, its nonce among them, the method, and the other
 * side's nonce. So it holds for this one stream and can't be used again.
 *
 *     caller                                   callee
 *     metadata: hello, key, nonce      ──▶
 *                                      ◀──     headers: key, nonce, proof
 *     first message: proof             ──▶
 *
 * It shows which node opens a stream. It does not keep a third party between the two
 * nodes from changing what they say afterwards: that takes TLS.
 */

const NONCE_BYTES = 16;
const KEY = 'flotilla-key';
const NONCE = 'flotilla-nonce';
const PROOF = 'flotilla-proof';

type Role = 'caller' | 'callee';

/** What is signed. Metadata has no line ends, and so no two handshakes have the same text. */
function signedText(role: Role, method: string, said: Readonly<Record<string, string>>, calleeNonce: string): string {
  const lines = Object.entries(said).map(([key, value]) => `${key}: ${value}`);
  return ['flotilla handshake 1', role, method, ...lines.sort(), calleeNonce].join('\n');
}

/** The caller's side of one stream. */
export class CallerHandshake {
  /** Opens the stream. */
  readonly metadata: Readonly<Record<string, string>>;
  private readonly wanted: Seat;
  private readonly key: NodeKey;
  private readonly method: string;
  private readonly migratedKeys: MigratedKeys | undefined;
  private calleeNonce: string | undefined;

  constructor(hello: Hello, key: NodeKey, method: string, migratedKeys?: MigratedKeys) {
    this.migratedKeys = migratedKeys;
    this.key = key;
    this.method = method;
    this.wanted = hello.wanted;
    const said = { [KEY]: hex(key.publicKey), [NONCE]: randomBytes(NONCE_BYTES).toString('hex') };
    this.metadata = { ...helloMetadata(hello), ...said };
  }

  /**
   * Whether the other side has proved that it is the node that was wanted: only then does anything that it says count.
   */
  get isProved(): boolean {
    return this.calleeNonce !== undefined;
  }

  /**
   * Takes in the headers of the answer. Throws FOREIGN_NODE where they do not prove that this is the node that was
   * wanted.
   */
  takeHeaders(header: (key: string) => string | undefined): void {
    const publicKey = Buffer.from(header(KEY) ?? '', 'hex');
    const nonce = header(NONCE) ?? '';
    const text = signedText('callee', this.method, this.metadata, nonce);
    const proof = Buffer.from(header(PROOF) ?? '', 'hex');
    if (!isValid({ instance: this.wanted.instance, publicKey, signature: proof }, text, this.migratedKeys))
      throw foreign(`the remote node failed to prove that it is actor ${this.wanted.actor}`);
    this.calleeNonce = nonce;
  }

  /** Runs `prove` once the other side has proved itself in its headers; `onFailure` is told why it has not. */
  answerOn(call: ClientReadable<unknown>, prove: () => void, onFailure: (failure: FlotillaError) => void): void {
    call.onHeaders((header) => {
      try {
        this.takeHeaders(header);
        prove();
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        onFailure(error);
      }
    });
  }

  /** What the first message says. */
  proof(vouchers: proto.Voucher[] = []): proto.Proof {
    return { signature: this.signature(), vouchers };
  }

  /** The proof by `key`: this node's own, or that of the one that it was. After {@link takeHeaders}. */
  signature(key = this.key): Uint8Array {
    if (this.calleeNonce === undefined) throw foreign(`actor ${this.wanted.actor} has not proved its identity yet`);
    return key.sign(signedText('caller', this.method, this.metadata, this.calleeNonce));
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

/** The other side of it. */
export class CalleeHandshake {
  readonly hello: Hello;
  private readonly said: Readonly<Record<string, string>>;
  private readonly method: string;
  private readonly migratedKeys: MigratedKeys | undefined;
  private readonly nonce = randomBytes(NONCE_BYTES).toString('hex');

  /** Sends the headers, which tell the caller which node answers. */
  constructor(call: CallContext, hello: Hello, key: NodeKey, method: string, migratedKeys?: MigratedKeys) {
    this.migratedKeys = migratedKeys;
    this.hello = hello;
    this.method = method;
    const names = [...Object.keys(helloMetadata(hello)), KEY, NONCE];
    this.said = Object.fromEntries(names.map((name) => [name, call.metadata(name) ?? '']));
    const proof = key.sign(signedText('callee', method, this.said, this.nonce));
    call.sendHeaders({ [KEY]: hex(key.publicKey), [NONCE]: this.nonce, [PROOF]: hex(proof) });
  }

  /** Throws FOREIGN_NODE unless the caller has the key of the instance that it names. */
  requireProof(proof: proto.Proof | undefined): proto.Proof {
    const { actor, instance } = this.hello;
    if (proof === undefined) throw foreign('the caller failed to prove its identity');
    const publicKey = Buffer.from(this.said[KEY] ?? '', 'hex');
    if (!this.isProvedBy({ instance, publicKey, signature: proof.signature }))
      throw foreign(`the caller failed to prove that it is actor ${actor} with the data directory ${instance}`);
    return proof;
  }

  /** Whether the caller has the key of this instance. */
  isProvedBy(claim: Claim): boolean {
    return isValid(claim, signedText('caller', this.method, this.said, this.nonce), this.migratedKeys);
  }
}

/** Sends one request, made once the other side has proved its identity, and resolves with the one response. */
export async function askOnce<Request, Response>(
  call: ClientDuplex<Request, Response>,
  handshake: CallerHandshake,
  request: () => Request,
): Promise<Response> {
  return await new Promise((resolve, reject) => {
    const prove = (): void => {
      void call.send(request());
      call.end();
    };
    handshake.answerOn(call, prove, (failure) => {
      reject(failure);
      call.cancel();
    });
    call
      .receive((response) => resolve(response))
      .then(
        () => reject(new FlotillaError('OUTCOME_UNKNOWN', 'the other node ended the call without an answer')),
        reject,
      );
  });
}

/** The one request of such a call, at the other side. Rejects with FOREIGN_NODE where none comes in time. */
export async function firstOf<Request>(stream: DuplexStream<Request, unknown>): Promise<Request> {
  return await new Promise((resolve, reject) => {
    const late = (): void => reject(foreign('the caller did not prove its identity in time'));
    setTimeout(late, LIMITS.peerDialTimeoutMs).unref();
    const onRequest = (request: Request): Promise<void> => {
      resolve(request);
      // Nothing that follows is taken in.
      return new Promise(() => undefined);
    };
    stream
      .receive(onRequest)
      .then(() => reject(foreign('the caller ended the call before proving its identity')), reject);
  });
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('hex');
}
