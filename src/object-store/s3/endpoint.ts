import { unavailable } from '../store.js';

export type Variables = Readonly<Record<string, string | undefined>>;

/** An empty variable counts as unset. A value from a Kubernetes Secret often ends in a line break. */
export function variable(env: Variables, name: string): string | undefined {
  return env[name]?.trim() || undefined;
}

export function regionOf(env: Variables): string {
  const region = variable(env, 'AWS_REGION') ?? variable(env, 'AWS_DEFAULT_REGION') ?? 'us-east-1';
  if (/^[\w-]+$/.test(region)) return region;
  throw unavailable('AWS_REGION is not a valid region; use a name such as eu-central-1');
}

/** The URL of a service, without a trailing slash. */
export function endpointOf(env: Variables, service: 'S3' | 'STS'): string {
  const name = [`AWS_ENDPOINT_URL_${service}`, 'AWS_ENDPOINT_URL'].find((each) => variable(env, each));
  if (name === undefined) {
    const region = regionOf(env);
    return `https://${service.toLowerCase()}.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  }
  const url = variable(env, name) ?? '';
  if (/^https?:\/\/[^@?#]+$/i.test(url) && URL.canParse(url)) return url.replace(/\/+$/, '');
  throw unavailable(`${name} is not a valid endpoint; use a form such as https://s3.example.com`);
}

/** AWS prefers the bucket in the host name, which needs a DNS label. Other servers take it in the path. */
export function bucketUrlOf(env: Variables, bucket: string): string {
  const endpoint = endpointOf(env, 'S3');
  const isHosted = /^https:\/\/s3\.[\w-]+\.amazonaws\.com(\.cn)?$/.test(endpoint) && /^[a-z0-9-]+$/.test(bucket);
  return isHosted ? endpoint.replace('//', `//${bucket}.`) : `${endpoint}/${bucket}`;
}
