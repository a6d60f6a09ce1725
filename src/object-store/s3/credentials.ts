import { readFile } from 'node:fs/promises';
import { credentialProblem, messageOf } from '../../base/index.js';
import { outsideFiles } from '../../blocking-io/index.js';
import { unavailable } from '../store.js';
import { endpointOf, type Variables, variable } from './endpoint.js';
import { exchange, type HttpRequest, IDLE_MS } from './http-exchange.js';
import { rootOf, textOf } from './xml.js';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string;
  /** Unix milliseconds. */
  readonly expiresMs: number;
}

const RENEW_BEFORE_MS = 5 * 60_000;
const RENEW_RETRY_MS = 30_000;
const ECS_AGENT = 'http://169.254.170.2';

/** Finds and renews credentials. It contacts a credential service only if a variable selects it. */
export class CredentialSource {
  readonly #env: Variables;
  #cached: Credentials | undefined;
  private readonly signal: AbortSignal | undefined;
  private renewMs = 0;

  constructor(env: Variables, signal: AbortSignal | undefined) {
    this.#env = env;
    this.signal = signal;
  }

  async current(): Promise<Credentials> {
    const cached = this.#cached;
    if (cached !== undefined && Date.now() < Math.min(this.renewMs, cached.expiresMs)) return cached;
    this.renewMs = Date.now() + RENEW_RETRY_MS;
    try {
      const found = await this.find();
      const problem = credentialProblem(found.accessKeyId + found.sessionToken);
      if (problem !== undefined) throw new Error(`the access key id or the session token ${problem}`);
      this.#cached = found;
      this.renewMs = Math.max(this.renewMs, found.expiresMs - RENEW_BEFORE_MS);
      return found;
    } catch (error) {
      this.signal?.throwIfAborted();
      if (cached !== undefined && Date.now() < cached.expiresMs) return cached;
      throw unavailable(`no credentials for the backup's bucket: ${messageOf(error)}`);
    }
  }

  /** Called when the server has rejected the credentials, which may have been revoked early. */
  invalidate(): void {
    this.renewMs = 0;
  }

  private setting(name: string): string {
    return variable(this.#env, `AWS_${name}`) ?? '';
  }

  private async find(): Promise<Credentials> {
    const [accessKeyId, secretAccessKey] = [this.setting('ACCESS_KEY_ID'), this.setting('SECRET_ACCESS_KEY')];
    const sessionToken = this.setting('SESSION_TOKEN');
    if (accessKeyId && secretAccessKey)
      return { accessKeyId, secretAccessKey, sessionToken, expiresMs: Number.POSITIVE_INFINITY };
    if (accessKeyId || secretAccessKey) throw new Error('set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY');
    if (this.setting('WEB_IDENTITY_TOKEN_FILE')) return await this.ofWebIdentity();
    const relative = this.setting('CONTAINER_CREDENTIALS_RELATIVE_URI');
    const container = relative ? ECS_AGENT + relative : this.setting('CONTAINER_CREDENTIALS_FULL_URI');
    if (container) return await this.ofContainer(container);
    const metadata = this.setting('EC2_METADATA_SERVICE_ENDPOINT');
    if (metadata && this.setting('EC2_METADATA_DISABLED') !== 'true') return await this.ofInstance(metadata);
    throw new Error(
      'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_SERVICE_ENDPOINT for an instance role',
    );
  }

  private async ofWebIdentity(): Promise<Credentials> {
    const form = new URLSearchParams([
      ['Action', 'AssumeRoleWithWebIdentity'],
      ['Version', '2011-06-15'],
      ['RoleArn', this.setting('ROLE_ARN')],
      ['RoleSessionName', this.setting('ROLE_SESSION_NAME') || 'flotilla'],
      ['WebIdentityToken', await readToken(this.setting('WEB_IDENTITY_TOKEN_FILE'))],
    ]);
    const headers = { 'content-type': 'application/x-www-form-urlencoded' };
    const body = Buffer.from(form.toString());
    const root = await rootOf(await this.ask(endpointOf(this.#env, 'STS'), { method: 'POST', headers, body }));
    return temporary((name) => textOf(root, 'AssumeRoleWithWebIdentityResult', 'Credentials', name));
  }

  private async ofContainer(url: string): Promise<Credentials> {
    const file = this.setting('CONTAINER_AUTHORIZATION_TOKEN_FILE');
    const token = file ? await readToken(file) : this.setting('CONTAINER_AUTHORIZATION_TOKEN');
    return fromJson(await this.ask(url, { method: 'GET', headers: token ? { authorization: token } : {} }));
  }

  private async ofInstance(endpoint: string): Promise<Credentials> {
    const base = new URL('/latest', endpoint).href;
    const lifetime = { 'x-aws-ec2-metadata-token-ttl-seconds': '60' };
    const token = await this.ask(`${base}/api/token`, { method: 'PUT', headers: lifetime });
    const request: HttpRequest = { method: 'GET', headers: { 'x-aws-ec2-metadata-token': token.toString() } };
    const roles = `${base}/meta-data/iam/security-credentials/`;
    return fromJson(await this.ask(roles + (await this.ask(roles, request)).toString().trim(), request));
  }

  private async ask(address: string, request: HttpRequest): Promise<Buffer> {
    const url = new URL(address);
    const { status, body } = await exchange(url, { signal: this.signal, ...request });
    if (status === 200) return body;
    const code = textOf(await rootOf(body), 'Error', 'Code');
    throw new Error(
      `${url.origin} returned HTTP ${status}${code && ` (${code})`}; check the role and its trust policy`,
    );
  }
}

async function readToken(path: string): Promise<string> {
  const signal = AbortSignal.timeout(IDLE_MS);
  try {
    return (await outsideFiles.run(path, () => readFile(path, 'utf8'), { signal })).trim();
  } catch (error) {
    throw signal.aborted ? new Error(`reading ${path} did not finish within ${IDLE_MS} ms`) : error;
  }
}

function fromJson(body: Buffer): Credentials {
  try {
    const fields: Record<string, unknown> = JSON.parse(body.toString());
    return temporary((name) => String(fields[name] ?? ''));
  } catch {
    // The parser's message would quote the secret.
    throw new Error('the credential service sent an invalid response');
  }
}

function temporary(field: (name: string) => string): Credentials {
  const [accessKeyId, secretAccessKey] = [field('AccessKeyId'), field('SecretAccessKey')];
  const expiresMs = Date.parse(field('Expiration'));
  if (!accessKeyId || !secretAccessKey || !expiresMs) throw new Error('the credential service sent no credentials');
  return { accessKeyId, secretAccessKey, sessionToken: field('SessionToken') || field('Token'), expiresMs };
}
