import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../base/index.js';
import { CredentialSource, type Credentials } from './credentials.js';
import { bucketUrlOf, regionOf, type Variables } from './endpoint.js';
import { exchange, type HttpRequest, type HttpResponse, IDLE_MS } from './http-exchange.js';
import { isSuccess, type Refusal, refusalOf, transientFailure } from './refusal.js';

export interface S3Options {
  /** Cancels the requests in flight and all later ones. */
  readonly signal?: AbortSignal | undefined;
  /** The source of the AWS variables. Default: `process.env`. */
  readonly env?: Variables | undefined;
  /** How long to retry a request beyond the usual attempts, for a caller that would otherwise lose its work. */
  readonly retryForMs?: number;
  /** Called when such retries begin, and once if the bucket keeps deleted objects. */
  readonly onWarning?: (message: string) => void;
  /** Tests shorten the waits. */
  readonly timing?: { readonly idleMs?: number; readonly backoffMs: number };
}

interface S3Request<Result> extends HttpRequest {
  /** What follows the bucket's URL: an object's path, or a query. */
  readonly target: string;
  /** Returns undefined if the response is malformed. */
  readonly parse: (response: HttpResponse) => Result | undefined | Promise<Result | undefined>;
}

type Outcome<Result> = { readonly result: Result } | Refusal;

const ATTEMPTS = 4;
const BACKOFF_MS = 200;
const BACKOFF_MAX_MS = 10_000;
/** The slowest link that a first attempt allows for, which is about 0.8 Mbit/s. */
const BYTES_PER_IDLE_PERIOD = 1024 ** 2;

/** Signs, sends and retries the requests to one bucket. */
export class S3Requests {
  readonly #env: Variables;
  private readonly bucket: string;
  private readonly options: Omit<S3Options, 'env'>;
  private readonly credentials: CredentialSource;
  /** Until the server has responded, a failure is more likely a wrong setting than an outage. */
  private hasResponded = false;

  constructor(bucket: string, { env = process.env, ...options }: S3Options) {
    this.#env = env;
    this.bucket = bucket;
    this.options = options;
    this.credentials = new CredentialSource(env, options.signal);
  }

  async send<Result>(request: S3Request<Result>): Promise<Outcome<Result>> {
    const { signal, timing, retryForMs = 0, onWarning } = this.options;
    let deadlineMs: number | undefined;
    for (let attempt = 1; ; attempt++) {
      const outcome = await this.attempt(request, idleMsOf(request, attempt, timing?.idleMs));
      if ('result' in outcome || !outcome.isTransient) return outcome;
      if (attempt >= ATTEMPTS) {
        deadlineMs ??= performance.now() + retryForMs;
        // Waiting does not help against a refusal such as an expired token.
        const isOutage = this.hasResponded && outcome.code !== 'ExpiredToken';
        if (!isOutage || performance.now() >= deadlineMs) return outcome;
      }
      if (attempt === ATTEMPTS)
        onWarning?.(`s3://${this.bucket}: ${outcome.explanation}. Retrying for up to ${retryForMs / 60_000} minutes`);
      const backoffMs = (timing?.backoffMs ?? BACKOFF_MS) * 2 ** (attempt - 1) * (0.5 + Math.random() / 2);
      const waitMs = Math.min(BACKOFF_MAX_MS, Math.max(backoffMs, outcome.retryAfterMs));
      await sleep(waitMs, undefined, { signal }).catch(() => signal?.throwIfAborted());
    }
  }

  private async attempt<Result>(request: S3Request<Result>, idleMs: number): Promise<Outcome<Result>> {
    const { signal } = this.options;
    const url = new URL(bucketUrlOf(this.#env, this.bucket) + request.target);
    const region = regionOf(this.#env);
    let credentials: Credentials;
    try {
      credentials = await this.credentials.current();
    } catch (error) {
      if (!this.hasResponded || signal?.aborted) throw error;
      return transientFailure(messageOf(error));
    }
    const headers = await signedHeaders(url, request, region, credentials);
    let response: HttpResponse;
    try {
      response = await exchange(url, { ...request, headers, signal, idleMs });
    } catch (error) {
      signal?.throwIfAborted();
      const cause = messageOf(error instanceof AggregateError ? error.errors[0] : error);
      return transientFailure(`${url.origin} is unreachable (${cause}); check the network and AWS_ENDPOINT_URL`);
    }
    const outcome = isSuccess(response)
      ? { result: await request.parse(response) }
      : await refusalOf(response, region, credentials);
    if ('result' in outcome && outcome.result === undefined)
      return transientFailure('the response is not that of an S3 server; check AWS_ENDPOINT_URL');
    this.hasResponded = true;
    if ([400, 401, 403].includes(response.status)) this.credentials.invalidate();
    return outcome as Outcome<Result>;
  }
}

/**
 * A buffering proxy is silent while it transfers an object. Small writes and listings keep the short timeout, so that
 * another node soon takes over from one that is cut off.
 */
function idleMsOf({ method, target, body }: S3Request<unknown>, attempt: number, baseMs = IDLE_MS): number {
  const factor = 2 ** (Math.min(attempt, ATTEMPTS) - 1);
  if (method === 'GET' && target.startsWith('/')) return baseMs * factor;
  return Math.round(baseMs * (1 + (factor * (body?.byteLength ?? 0)) / BYTES_PER_IDLE_PERIOD));
}

async function signedHeaders(
  url: URL,
  { method, headers = {} }: HttpRequest,
  region: string,
  { expiresMs: _expiresMs, ...credentials }: Credentials,
): Promise<Record<string, string>> {
  const { AwsV4Signer } = await import('aws4fetch');
  const signer = new AwsV4Signer({ url: url.href, method, headers, service: 's3', region, ...credentials });
  return Object.fromEntries((await signer.sign()).headers);
}
