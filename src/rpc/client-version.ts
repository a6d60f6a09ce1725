/** Request header with the release of the API that the client was written for. The 0.1.0 clients do not send it. */
export const CLIENT_VERSION_HEADER = 'flotilla-client-version';
