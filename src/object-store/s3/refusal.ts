import type { S3, S3ServiceException } from '@aws-sdk/client-s3';
import { ignoreFailure, messageOf } from '../../base/index.ts';

/** Why a request failed. */
export interface Refusal {
  /** The S3 error code, or empty. */
  readonly code: string;
  readonly isTransient: boolean;
  readonly hasResponse: boolean;
  /** The cause and its remedy. */
  readonly explanation: string;
}

export const NOT_S3 = 'the response is not that of an S3 server; check AWS_ENDPOINT_URL';

const REMEDIES: ReadonlyMap<string, string> = new Map([
  ['NoSuchBucket', 'the bucket does not exist; create it or correct the URL'],
  ['InvalidAccessKeyId', 'the credentials were rejected; check AWS_ACCESS_KEY_ID and AWS_ENDPOINT_URL'],
  ['SignatureDoesNotMatch', 'the credentials were rejected; check AWS_SECRET_ACCESS_KEY'],
  ['ExpiredToken', 'the credentials have expired; renew AWS_SESSION_TOKEN, or use a role'],
  ['InvalidToken', 'the credentials were rejected; check AWS_SESSION_TOKEN'],
  ['AuthorizationHeaderMalformed', 'the signature was rejected; check AWS_REGION and AWS_ACCESS_KEY_ID'],
  [
    'InvalidObjectState',
    'the object is archived; move it back to a standard storage class, and remove the lifecycle rule',
  ],
]);

const TRANSIENT_CODES = ['RequestTimeout', 'BadDigest', 'IncompleteBody', 'OperationAborted'];
const REASON_LENGTH_MAX = 500;

/** Explains an error of the SDK. */
export async function refusalOf(error: unknown, client: S3 | undefined): Promise<Refusal> {
  const { name, message, $response, $fault } = error as S3ServiceException;
  const status = $response?.statusCode ?? 0;
  if (name === 'CredentialsProviderError' || $response === undefined || client === undefined) {
    const advice =
      'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE to a profile in ~/.aws, or use a role';
    const explanation =
      name === 'CredentialsProviderError' ? `no credentials (${message}); ${advice}` : messageOf(error);
    return { code: '', isTransient: true, hasResponse: false, explanation };
  }
  const code = $fault !== undefined && /^(?!Unknown|NotFound)[\w.]{1,64}$/.test(name) ? name : '';
  if (status < 300) return { code, isTransient: true, hasResponse: false, explanation: NOT_S3 };
  const isTransient = status >= 500 || status === 408 || status === 429 || TRANSIENT_CODES.includes(code);
  const regionOf: () => Promise<string> = client.config.region;
  const region = await regionOf();
  const actualRegion = $response.headers['x-amz-bucket-region'] || region;
  const reason = code === '' || REMEDIES.has(code) ? '' : await reasonOf(message, client);
  const remedy =
    actualRegion !== region && status <= 400
      ? `the bucket is in another region; set AWS_REGION=${actualRegion}`
      : (REMEDIES.get(code) ?? remedyOfStatus(status, isTransient, reason));
  const explanation = `${remedy} (HTTP ${status}${code && ` ${code}`}${reason && `: ${reason}`})`;
  return { code, isTransient, hasResponse: true, explanation };
}

/** A server's message can quote the credentials or the signature. Returns an empty string if it adds nothing. */
async function reasonOf(message: string, client: S3): Promise<string> {
  const credentials = await client.config.credentials().catch(ignoreFailure);
  if (credentials === undefined || /^(access ?denied|forbidden|UnknownError)\.?$/i.test(message)) return '';
  const { accessKeyId, secretAccessKey, sessionToken = '' } = credentials;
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
