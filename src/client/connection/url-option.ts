import { invalidArgument } from '../../base/index.ts';
import { type ConnectionString, isConnectionString, parseConnectionString } from '../../operations/index.ts';
import { checkText } from '../options/arguments.ts';

const TLS_OPTIONS = ['apiKey', 'token', 'ca', 'identity'] as const;

type Options = { readonly url?: string | undefined } & {
  readonly [Name in 'hosts' | (typeof TLS_OPTIONS)[number]]?: unknown;
};

/** Refuses a connection string that was not passed as `url`, because the client would connect to localhost. */
export function refuseMisplacedUrl(options: unknown): void {
  if (options instanceof URL || isConnectionString(options))
    throw invalidArgument('options: must be an object; pass a connection string as { url: "flotilla://..." }');
}

/** Parses a client's `url`. Throws INVALID_ARGUMENT if it is malformed, or if another option contradicts it. */
export function urlOf(options: Options): ConnectionString | undefined {
  if (!('url' in options)) return undefined;
  const { url: text } = options;
  if (options.hosts !== undefined) {
    if (text !== undefined) throw invalidArgument('url: cannot be combined with hosts; remove one of them');
    return undefined;
  }
  if (text === undefined)
    throw invalidArgument('url: is undefined; set its variable, or omit the option to connect to localhost');
  checkText(text, 'url');
  const url = parseConnectionString(text, (problem) => invalidArgument(`url: ${problem}`));
  const secured = TLS_OPTIONS.find((name) => options[name] !== undefined);
  if (!url.isSecure && secured !== undefined)
    throw invalidArgument(`url: the scheme flotilla:// has no TLS, which ${secured} needs; use flotillas://`);
  if (url.fingerprints.length > 0 && options.ca !== undefined)
    throw invalidArgument('url: the parameter "ca" cannot be combined with the option ca; remove one of them');
  return url;
}
