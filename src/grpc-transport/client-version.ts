import { FlotillaError, OLDEST_SUPPORTED } from '../base/index.ts';

/** Request header with the release of the API that the client was written for. Generated clients may omit it. */
export const CLIENT_VERSION_HEADER = 'flotilla-client-version';

/** Older clients could misread responses, or copy a log wrongly. */
const [OLDEST_MAJOR = 0, OLDEST_MINOR = 0] = OLDEST_SUPPORTED.release.split('.').map(Number);

const RELEASE = /^v?(\d{1,9})\.(\d{1,9})(?:\.\d{1,9})?\b/;

/**
 * Returns UPGRADE_NEEDED if the header's value names a release that is no longer served. Only the first two numbers
 * count, so a pre-release is treated like its release. Any other value proves nothing about the client, and is served.
 */
export function rejectionOfClient(version: string): FlotillaError | undefined {
  const match = RELEASE.exec(version);
  if (match === null) return undefined;
  const major = Number(match[1]);
  const minor = Number(match[2]);
  if (major > OLDEST_MAJOR || (major === OLDEST_MAJOR && minor >= OLDEST_MINOR)) return undefined;
  return new FlotillaError(
    'UPGRADE_NEEDED',
    `this node no longer serves clients of Flotilla ${match[0]}; upgrade the program or command that made this call ` +
      `to ${OLDEST_SUPPORTED.release} or later`,
  );
}
