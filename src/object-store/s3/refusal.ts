import type { Credentials } from './credentials.js';
import type { HttpResponse } from './http-exchange.js';
import { rootOf, textOf } from './xml.js';

/** Why a request failed. */
export interface Refusal {
  /** The S3 error code, or empty. */
  readonly code: string;
  readonly isTransient: boolean;
  readonly retryAfterMs: number;
  /** The cause and its remedy. */
  readonly explanation: string;
}

const REMEDIES: ReadonlyMap<string, string> = new Map([
  ['NoSuchBucket', 'the bucket does not exist; create it or correct the URL'],
  ['InvalidAccessKeyId', 'the credentials were rejected; check AWS_ACCESS_KEY_ID and AWS_ENDPOINT_URL'],
  ['SignatureDoesNotMatch', 'the credentials were rejected; check AWS_SECRET_ACCESS_KEY'],
  ['ExpiredToken', 'the credentials have expired; renew AWS_SESSION_TOKEN, or use a role'],
  ['InvalidToken', 'the credentials were rejected; check AWS_SESSION_TOKEN'],
  ['RequestTimeTooSkewed', "this machine's clock differs from the server's; correct it"],
  ['AuthorizationHeaderMalformed', 'the signature was rejected; check AWS_REGION and AWS_ACCESS_KEY_ID'],
  [
    'InvalidObjectState',
    'the object is archived; move it back to a standard storage class, and remove the lifecycle rule',
  ],
]);

const TRANSIENT_CODES = ['RequestTimeout', 'BadDigest', 'IncompleteBody', 'OperationAborted', 'ExpiredToken'];
const TRANSIENT_STATUSES = [200, 307, 408, 429];
const REASON_LENGTH_MAX = 500;

export function transientFailure(explanation: string): Refusal {
  return { code: '', isTransient: true, retryAfterMs: 0, explanation };
}

/** A server that fails after it has sent status 200 puts the error in the body. No backup object is XML. */
export function isSuccess({ status, body }: HttpResponse): boolean {
  return (
    (status === 200 || status === 204) && !/^\s*(<\?xml[^>]*>\s*)?<Error[\s>]/.test(body.toString('utf8', 0, 1024))
  );
}

export async function refusalOf(response: HttpResponse, region: string, credentials: Credentials): Promise<Refusal> {
  const { status, headers, body } = response;
  const root = await rootOf(body);
  const code = /^[\w.]{1,64}$/.exec(textOf(root, 'Code'))?.[0] ?? '';
  const isTransient = status >= 500 || TRANSIENT_STATUSES.includes(status) || TRANSIENT_CODES.includes(code);
  const actualRegion = headers['x-amz-bucket-region'] || region;
  const reason = REMEDIES.has(code) ? '' : reasonOf(textOf(root, 'Message'), credentials);
  const remedy =
    actualRegion !== region && status <= 400
      ? `the bucket is in another region; set AWS_REGION=${actualRegion}`
      : (REMEDIES.get(code) ?? remedyOfStatus(status, isTransient, reason));
  const retryAfterMs = 1000 * Number(headers['retry-after']) || 0;
  const explanation = `${remedy} (HTTP ${status}${code && ` ${code}`}${reason && `: ${reason}`})`;
  return { code, isTransient, retryAfterMs, explanation };
}

/** A server's message can quote the credentials or the signature. Returns an empty string if it adds nothing. */
function reasonOf(message: string, { accessKeyId, secretAccessKey, sessionToken }: Credentials): string {
  if (/^(access ?denied|forbidden)\.?$/i.test(message)) return '';
  return [sessionToken, secretAccessKey, accessKeyId]
    .flatMap((secret) => (secret === '' ? [] : [secret, encodeURIComponent(secret)]))
    .reduce((text, secret) => text.replaceAll(secret, '[hidden]'), message)
    .replace(/[0-9a-f]{64}/g, '[hidden]')
    .replace(/[\s\p{C}]+/gu, ' ')
    .trim()
    .slice(0, REASON_LENGTH_MAX);
}

function remedyOfStatus(status: number, isTransient: boolean, reason: string): string {
  if (isTransient) return 'the server is failing or throttling requests; check its status';
  if (reason !== '') return 'the server refused the request';
  if (status === 401 || status === 403)
    return 'access was denied; the credentials must allow listing, reading, writing and deleting objects';
  return 'the server refused the request; check the bucket, AWS_ENDPOINT_URL and AWS_REGION';
}
