import { existsSync } from 'node:fs';
import { Command, Option } from 'commander';
import {
  COUNT_UNITS,
  credentialProblem,
  DEFAULT_PORT,
  DURATION_UNITS,
  ERRORS,
  FlotillaError,
  findWord,
  LIMITS,
  messageOf,
  type PageRequest,
  parseHost,
  parsePort,
  parseQuantity,
  quantityHint,
} from '../../src/base/index.ts';
import type { ClientOptions, FlotillaClient } from '../../src/client/index.ts';
import { checkStreamName, DEFAULT_STREAM } from '../../src/event/index.ts';
import type { Context, ContextOption } from '../../src/node/config/index.ts';
import type { StoppedNodeAddress } from '../../src/offline/index.ts';
import {
  type ConnectionString,
  type Endpoint,
  formatConnectionString,
  parseConnectionString,
} from '../../src/operations/index.ts';
import { contextOf } from '../cluster/context-file.ts';
import { endWithNpm } from '../server/stop-requests.ts';
import { environmentHelp, variableName, variableValue } from './environment.ts';
import { EXIT, warn } from './output.ts';
import { readTextFile } from './text-file.ts';

export const CONNECTION_HEADING = 'Connection:';

/** The options that every client command accepts, before or after the command name. */
export const COMMON_OPTIONS: readonly Option[] = [
  new Option(
    '-H, --host <host>',
    'comma-separated HOST[:PORT] list, or a connection string (default: $FLOTILLA_URL, or localhost)',
  ),
  new Option('-p, --port <port>', 'port for hosts given without one (default: 3000)'),
  new Option('--stream <name>', 'stream to use (default: default)'),
  new Option('--api-key <key>', 'authenticate with an API key'),
  new Option('--token <token>', 'authenticate with a token (see flotilla token create)'),
  new Option('--ca <file>', "CA certificate for verifying nodes (default: the system's)"),
  new Option('--cluster-key <file>', 'connect with the cluster key, which grants full access and replaces --ca'),
  new Option('--context <name>', 'use saved connection settings (see flotilla context)'),
  new Option('-v, --verbose', 'print more detail'),
].map((option) => option.helpGroup(CONNECTION_HEADING));

/** Creates a command whose help names its environment variables. `help` is printed after the options. */
export function environmentCommand(name: string, description: string, help: string): Command {
  const command = new Command(name).description(description);
  return command.addHelpText('after', () => `${environmentHelp(command)}\n${help}`);
}

/** Creates a command with the connection options. If it never connects, it ignores FLOTILLA_URL. */
export function clientCommand(name: string, description: string, help: string, { connects = true } = {}): Command {
  const command = environmentCommand(name, description, help)
    .hook('preAction', endWithNpm)
    .hook('preAction', (_, called) => useContext(called, connects));
  for (const option of COMMON_OPTIONS) command.addOption(option);
  return command;
}

/** Creates a `list` subcommand. Its action reads {@link Settings.page}. */
export function listingCommand(description: string, help: string): Command {
  return addPageOptions(clientCommand('list', description, help)).option('--json', 'print a JSON array');
}

export function addPageOptions(command: Command): Command {
  return command
    .option('-l, --limit <number>', 'list this many entries, sorted by name (0 for no limit)')
    .option('--after <name>', 'start after this name');
}

const CREDENTIALS = ['api-key', 'token', 'cluster-key'] as const;

/** The options that override each context value. For example, a context's port applies only to its own hosts. */
const OVERRIDING: Readonly<Record<ContextOption, readonly string[]>> = {
  host: ['host', 'port'],
  port: ['host', 'port'],
  stream: ['stream'],
  'api-key': CREDENTIALS,
  token: CREDENTIALS,
  'cluster-key': CREDENTIALS,
  ca: ['ca', 'cluster-key'],
};

/** The commander value source that marks a value as coming from a context. */
const FROM_CONTEXT = 'config';

async function useContext(command: Command, connects: boolean): Promise<void> {
  const settings = new Settings(command);
  let context: Context;
  try {
    context = await contextOf(settings.text('context'));
  } catch (error) {
    return settings.reject('context', messageOf(error));
  }
  const apply = (values: Context): void => {
    const applicable = [...values].filter(([option]) => !OVERRIDING[option].some((each) => settings.isGiven(each)));
    for (const [option, value] of applicable) settings.fromContext(option, value);
  };
  // A connection string is complete. The current context may belong to another cluster, so it adds nothing to one.
  if (!isUrl(settings.text('host'))) {
    const variable = connects ? urlVariable(settings, context) : undefined;
    apply(variable === undefined ? context : new Map([['host', variable]]));
  }
  const url = urlOf(settings);
  if (url !== undefined) {
    if (settings.isFlagGiven('host')) OVERRIDDEN_VARIABLES.set(command, optionsSetBy(url));
    if (url.stream !== undefined) apply(new Map([['stream', url.stream]]));
    if (url.secret !== undefined) apply(new Map([['api-key', url.secret]]));
    if (settings.isGiven('context')) apply(new Map([...context].filter(([name]) => !optionsSetBy(url).includes(name))));
  }
  // The override check above read some flags. Reset the record, so that they can still be reported as unused.
  READ.set(command, new Set([...command.options.filter(({ long }) => long === '--context')]));
}

/** Returns FLOTILLA_URL unless an option overrides it. Exits if it is unclear which cluster the user means. */
function urlVariable(settings: Settings, context: Context): string | undefined {
  const { FLOTILLA_URL: text } = process.env;
  if (text === undefined || settings.isGiven('host') || settings.isGiven('context') || settings.isFlagGiven('port'))
    return undefined;
  const choice = 'choose a cluster with --host or --context';
  if (text === '') {
    if (context.size > 0 || settings.isGiven('port')) return undefined;
    // A failed command in `export FLOTILLA_URL=$(…)` leaves the variable empty.
    settings.fail(`FLOTILLA_URL: is empty; set it to a connection string, unset it, or ${choice}`);
  }
  const rival = settings.isGiven('port') ? variableName('port') : context.size > 0 && 'the current context';
  if (rival !== false) settings.fail(`FLOTILLA_URL and ${rival} both select a cluster; unset one, or ${choice}`);
  if (/^https?:\/\//.test(text))
    settings.fail(`FLOTILLA_URL: is an HTTP address; use flotilla:// or flotillas://, unset it, or ${choice}`);
  parseConnectionString(text, (problem) => settings.fail(`FLOTILLA_URL: ${problem}`));
  return text;
}

/** No list of hosts contains a slash, so this also recognizes a connection string with a wrong scheme. */
function isUrl(host: string | undefined): boolean {
  return host?.includes(':/') === true;
}

/** The connection string in --host, its variable, the context or FLOTILLA_URL. */
export function urlOf(settings: Settings): ConnectionString | undefined {
  return isUrl(settings.text('host')) ? settings.parsed('host', (text) => parseConnectionString(text)) : undefined;
}

function optionsSetBy({ isSecure, secret, stream, fingerprints }: ConnectionString): string[] {
  return [
    stream === undefined ? [] : 'stream',
    isSecure && secret === undefined ? [] : CREDENTIALS,
    isSecure && fingerprints.length === 0 ? [] : 'ca',
  ].flat();
}

/** The options whose variables do not apply, because a connection string on the command line sets them. */
const OVERRIDDEN_VARIABLES = new WeakMap<Command, readonly string[]>();

/** The options that each command has read. */
const READ = new WeakMap<Command, Set<Option>>();

/** Returns the flags that were given but never read by the command. */
export function unreadFlags(command: Command): Option[] {
  const read = READ.get(command);
  return command.options.filter(
    (option) =>
      !option.negate && command.getOptionValueSource(option.attributeName()) === 'cli' && read?.has(option) === false,
  );
}

/**
 * Reads a command's options. Flags override the environment, which overrides the context. An invalid value is reported
 * with the option's name and exit code 2.
 */
export class Settings {
  private readonly command: Command;

  constructor(command: Command) {
    this.command = command;
  }

  text(name: string): string | undefined {
    const value = this.flagValue(name);
    return typeof value === 'string' ? value : (this.variable(name) ?? this.contextValue(name));
  }

  /** Sets a value from the context, which applies if neither a flag nor a variable is given. */
  fromContext(name: string, value: string): void {
    this.command.setOptionValueWithSource(this.option(name).attributeName(), value, FROM_CONTEXT);
  }

  list(name: string): readonly string[] | undefined {
    const value = this.flagValue(name);
    return Array.isArray(value) ? value.map(String) : undefined;
  }

  flag(name: string): boolean {
    return this.flagValue(name) === true;
  }

  integer(name: string, min: number, max: number): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const value = parseQuantity(text, COUNT_UNITS);
    if (value !== undefined && value >= min && value <= max) return value;
    return this.reject(name, `${JSON.stringify(text)} is not a whole number from ${min} to ${max}`);
  }

  /** Reads an option that must be one of `words`, ignoring case. */
  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const expected = `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`;
    return findWord(words, text) ?? this.reject(name, `${JSON.stringify(text)} is not ${expected}`);
  }

  /** The page that a `list` command selects. */
  page(): PageRequest {
    return { limit: this.integer('limit', 0, Number.MAX_SAFE_INTEGER), after: this.text('after') };
  }

  /** Whether the flag itself was given, not only its environment variable. */
  isFlagGiven(name: string): boolean {
    return this.flagValue(name) !== undefined;
  }

  isGiven(name: string): boolean {
    return this.isFlagGiven(name) || (this.variable(name) ?? this.contextValue(name)) !== undefined;
  }

  /** Parses an option with `read`. Anything that it throws becomes a usage error. */
  parsed<T>(name: string, read: (text: string) => T): T | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : this.checked(name, () => read(text));
  }

  /** Returns an option's text after validating it with `check`. */
  checkedText(name: string, check: (text: string) => unknown): string | undefined {
    this.parsed(name, check);
    return this.text(name);
  }

  /** Runs a check of an option's value. Anything that it throws becomes a usage error. */
  checked<T>(name: string, check: () => T): T {
    try {
      return check();
    } catch (error) {
      return this.reject(name, messageOf(error));
    }
  }

  /** Like {@link checked}, for a positional argument. */
  checkedArgument<T>(name: string, check: () => T): T {
    try {
      return check();
    } catch (error) {
      return this.fail(`argument <${name}>: ${messageOf(error)}`);
    }
  }

  /** Reports an invalid option by its flag or variable name, and exits with code 2. */
  reject(name: string, why: string): never {
    const isOfVariable = !this.isFlagGiven(name) && this.variable(name) !== undefined;
    return this.fail(`${isOfVariable ? variableName(name) : `option '${this.option(name).flags}'`}: ${why}`);
  }

  /** Reports a missing required option. `why` is appended after "is missing". */
  missing(name: string, why = ''): never {
    return this.fail(`option '${this.option(name).flags}' is missing${why}`);
  }

  fail(message: string): never {
    return this.command.error(`error: ${message}`, { exitCode: EXIT.usage });
  }

  private variable(name: string): string | undefined {
    return OVERRIDDEN_VARIABLES.get(this.command)?.includes(name) ? undefined : variableValue(name);
  }

  private flagValue(name: string): unknown {
    const attribute = this.option(name).attributeName();
    const isFlag = this.command.getOptionValueSource(attribute) !== FROM_CONTEXT;
    return isFlag ? this.command.getOptionValue(attribute) : undefined;
  }

  private contextValue(name: string): string | undefined {
    const attribute = this.option(name).attributeName();
    const isOfContext = this.command.getOptionValueSource(attribute) === FROM_CONTEXT;
    return isOfContext ? String(this.command.getOptionValue(attribute)) : undefined;
  }

  private option(name: string): Option {
    const option = this.command.options.find(({ long }) => long === `--${name}`);
    if (option === undefined) throw new Error(`the command has no option --${name}`);
    READ.getOrInsert(this.command, new Set()).add(option);
    return option;
  }
}

/** Parses a positive duration into milliseconds. */
export function durationOf(text: string): number {
  const value = parseQuantity(text, DURATION_UNITS);
  if (value !== undefined && value >= 1) return value;
  throw new Error(
    `${JSON.stringify(text)} is not a duration with its unit, such as 30s${quantityHint(text, DURATION_UNITS)}`,
  );
}

/** Like {@link durationOf}, but also accepts zero, with or without a unit. */
export function durationOrZeroOf(text: string): number {
  return text === '0' || parseQuantity(text, DURATION_UNITS) === 0 ? 0 : durationOf(text);
}

export function streamOf(settings: Settings): string {
  return settings.checkedText('stream', (text) => checkStreamName(text, 'stream')) ?? DEFAULT_STREAM;
}

/** How a command reaches the cluster and authenticates. */
export interface Connection {
  readonly endpoint: Endpoint;
  readonly access: Pick<ClientOptions, 'ca' | 'apiKey' | 'token' | 'identity'>;
}

/** Creates a client for the selected cluster and stream. The library is imported lazily, because loading is slow. */
export async function openClient(
  settings: Settings,
  options: ClientOptions = {},
  connection?: Connection,
): Promise<FlotillaClient> {
  const { FlotillaClient } = await import('../../src/client/index.ts');
  const stream = streamOf(settings);
  const { endpoint, access } = connection ?? (await connectionOf(settings));
  const address = isUrl(settings.text('host'))
    ? { url: formatConnectionString({ ...endpoint, secret: undefined, stream: undefined }) }
    : { hosts: endpoint.hosts };
  // At this point, only the host list can still be invalid.
  return settings.checked('host', () => new FlotillaClient({ ...address, stream, ...access, ...options }));
}

export async function connectionOf(settings: Settings): Promise<Connection> {
  const port = settings.parsed('port', parsePort) ?? DEFAULT_PORT;
  const url = urlOf(settings);
  const secured = [...CREDENTIALS, 'ca'].find((name) => settings.isGiven(name));
  if (url?.isSecure === false && secured !== undefined)
    settings.reject(secured, 'needs TLS, but the connection string starts with flotilla://; use flotillas://');
  const access = await securityOf(settings, url !== undefined && url.fingerprints.length > 0);
  const problem = credentialProblem(access.token ?? access.apiKey);
  if (problem !== undefined) settings.reject(access.token === undefined ? 'api-key' : 'token', problem);
  if (url !== undefined) {
    if (settings.isFlagGiven('port')) settings.reject('port', 'write the port in the connection string instead');
    return { endpoint: access.ca === undefined ? url : { ...url, fingerprints: [] }, access };
  }
  const listed = settings.parsed('host', (text) => text.split(',').map((part) => parseHost(part, port)));
  if (settings.isFlagGiven('port') && listed?.every((host) => !host.endsWith(`:${port}`)))
    warn('--port has no effect, because every host has its own port');
  const hosts = listed ?? [`localhost:${port}`];
  return { endpoint: { isSecure: secured !== undefined, hosts, fingerprints: [], discover: true }, access };
}

/** Returns the TLS options and credentials for a secured cluster: the cluster key, an API key or a token. */
async function securityOf(settings: Settings, isPinned: boolean): Promise<Connection['access']> {
  const ca = settings.parsed('ca', (path) => readTextFile(path));
  const isKeyFlag = settings.isFlagGiven('api-key');
  const isTokenFlag = settings.isFlagGiven('token');
  const token = isKeyFlag && !isTokenFlag ? undefined : settings.text('token');
  const apiKey = token === undefined ? settings.text('api-key') : undefined;
  if (token !== undefined && isKeyFlag === isTokenFlag && settings.isGiven('api-key'))
    warn('--api-key has no effect, because --token is set too');
  if (!settings.isGiven('cluster-key')) return { ca, apiKey, token };
  const authority = await authorityOf(settings);
  // An API key or a token identifies the caller. The cluster key then only supplies the CA certificate.
  const identity = (apiKey ?? token) === undefined ? authority.signer.issueIdentity('flotilla', []) : undefined;
  return { ca: ca ?? (isPinned ? undefined : authority.certificate), apiKey, token, identity };
}

/**
 * Derives the certificate authority from --cluster-key. Like a node during a key rotation, a command with several keys
 * signs with the first and trusts all of them.
 */
export async function authorityOf(settings: Settings) {
  const { CertificateAuthority, ClusterKey } = await import('../../src/security/index.ts');
  const keys = settings.parsed('cluster-key', (value) =>
    (existsSync(value) ? [value] : value.split(',')).map((each) => ClusterKey.fromOption(each, readTextFile)),
  );
  const authorities = (keys ?? []).map(({ authorityKey }) => new CertificateAuthority(authorityKey));
  const [signer] = authorities;
  if (signer === undefined) return settings.missing('cluster-key', ': specify the key file that the nodes use');
  return { signer, certificate: authorities.map(({ certificate }) => certificate).join('') };
}

/** Calls `run` with a client, and closes the client even if `run` fails. */
export async function withClient<Result>(
  settings: Settings,
  run: (client: FlotillaClient) => Promise<Result>,
  options?: ClientOptions,
): Promise<Result> {
  await using client = await openClient(settings, options);
  return await run(client);
}

/**
 * Like {@link withClient}, for read-only commands. They change nothing, so an unknown outcome is reported as
 * UNREACHABLE.
 */
export async function withReader<Result>(...args: Parameters<typeof withClient<Result>>): Promise<Result> {
  try {
    return await withClient(...args);
  } catch (error) {
    if (!(error instanceof FlotillaError) || ERRORS[error.code].exit !== ERRORS.OUTCOME_UNKNOWN.exit) throw error;
    throw new FlotillaError('UNREACHABLE', `no node responded: ${error.message}`, { cause: error });
  }
}

/** Adds the options of a command that works on a stopped node's directory. */
export function addDirectoryOptions(command: Command): Command {
  return command
    .option('-d, --data-dir <dir>', 'the data directory of a stopped node (default: .flotilla)')
    .option('-A, --actor-id <id>', 'node to read, if the directory contains several');
}

export function dataDirOf(settings: Settings): string {
  return pathOf(settings, 'data-dir') ?? '.flotilla';
}

/** Rejects an empty path. It would mean the working directory, but is more likely an unset variable in a script. */
export function pathOf(settings: Settings, name: string): string | undefined {
  const path = settings.text(name);
  return path === '' ? settings.reject(name, 'it is empty') : path;
}

export function actorIdOf(settings: Settings): number | undefined {
  return settings.integer('actor-id', 1, LIMITS.actorIdMax);
}

/**
 * Returns the node selected by --actor-id, or else all nodes in the data directory. Exits with a usage error if there
 * are none.
 */
export async function selectedNodes(settings: Settings): Promise<StoppedNodeAddress[]> {
  const dataDir = dataDirOf(settings);
  const actor = actorIdOf(settings);
  if (actor !== undefined) return [{ dataDir, actor }];
  const { nodesIn } = await import('../../src/offline/index.ts');
  const actors = await nodesIn(dataDir);
  if (actors.length === 0) settings.fail(`${dataDir} contains no node data; check --data-dir`);
  return actors.map((found) => ({ dataDir, actor: found }));
}
