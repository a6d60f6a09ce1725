/** Request header with the release of the API that the client was written for. The 0.1.0 clients do not send it. */
export const CLIENT_VERSION_HEADER = 'flotilla-client-version';

/** The package version. It is repeated here because a bundled client cannot read package.json. */
export const CLIENT_VERSION = '0.6.0';
