import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { invalidArgument } from '../base/index.ts';

export interface BucketLocation {
  readonly kind: 'bucket';
  readonly bucket: string;
  /** Empty, or ends in a slash. */
  readonly prefix: string;
}

export type ObjectLocation = BucketLocation | { readonly kind: 'directory'; readonly path: string };

export function isObjectUrl(location: string): boolean {
  return /^[a-z][a-z0-9+.-]+:\/\//i.test(location);
}

/** Parses an `s3://` URL, a `file://` URL or a path. */
export function parseLocation(location: string): ObjectLocation {
  if (!isObjectUrl(location)) return { kind: 'directory', path: resolve(location) };
  if (/[?#]|^[^/]*\/\/[^/]*@/.test(location))
    throw invalidArgument(
      'a backup URL takes no credentials or parameters; set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION ' +
        'and AWS_ENDPOINT_URL instead',
    );
  if (/^file:/i.test(location)) return { kind: 'directory', path: pathOf(location) };
  const [, bucket, path = ''] = /^s3:\/\/([a-z0-9][\w.-]*)(?:\/(.*))?$/i.exec(location) ?? [];
  const segments = path.split('/').filter((segment) => segment !== '');
  if (bucket === undefined || segments.some((segment) => /^\.\.?$/.test(segment)))
    throw invalidArgument(
      `${location} is not a valid backup URL; use s3://BUCKET/PREFIX or file:///DIRECTORY. ` +
        'For a provider other than AWS, put its address in AWS_ENDPOINT_URL',
    );
  return { kind: 'bucket', bucket, prefix: segments.map((segment) => `${segment}/`).join('') };
}

function pathOf(url: string): string {
  const problem = `${url} does not name a directory by its absolute path; use three slashes, as in file:///var/backups`;
  if (/^file:\/*$/i.test(url)) throw invalidArgument(problem);
  try {
    return resolve(fileURLToPath(url));
  } catch (cause) {
    throw invalidArgument(problem, { cause });
  }
}
