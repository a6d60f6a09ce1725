import { Command, Option } from 'commander';
import {
  COUNT_UNITS,
  DURATION_UNITS,
  ERRORS,
  FlotillaError,
  findWord,
  LIMITS,
  messageOf,
  type PageRequest,
  parseBoolean,
  parseQuantity,
  quantityHint,
} from '../../src/base/index.js';
import type { ClientOptions, FlotillaClient } from '../../src/client/index.js';
import { checkStreamName, DEFAULT_STREAM } from '../../src/event/index.js';
import type { Context, ContextOption } from '../../src/node/config/index.js';
import type { StoppedNodeAddress } from '../../src/offline/index.js';
import { contextOf } from '../cluster/context-file.js';
import { endWithNpm } from '../server/stop-requests.js';
import { flagOnlyOptions } from './flag-only.js';
import { EXIT, warn } from './output.js';
import { readTextFile } from './text-file.js';

/** What every client command takes, before or after its word. */
export const COMMON_OPTIONS: readonly Option[] = [
  new Option('-H, --host <host>', 'comma-separated HOST[:PORT] list; other nodes are discovered (default: localhost)'),
  new Option('-p, --port <port>', 'port for hosts given without one (default: 3000)'),
  new Option('--stream <name>', 'stream to use (default: default)'),
  new Option('--api-key <key>', 'authenticate with an API key'),
  new Option('--token <token>', 'authenticate with a token (see flotilla token create)'),
  new Option('--ca <file>', "CA certificate for verifying nodes (default: the system's)"),
  new Option('--cluster-key <file>', 'connect with the cluster key, which grants full access and replaces --ca'),
  new Option('--context <name>', 'use saved connection settings (see flotilla context)'),
  new Option('-v, --verbose', 'print more detail'),
].map((option) => option.helpGroup('Connection:'));

export const ENVIRONMENT_PREFIX = 'FLOTILLA_CLIENT_';

export const ENVIRONMENT_HELP = `
You can set options through ${ENVIRONMENT_PREFIX}<OPTION>; for example, --start-after
is ${ENVIRONMENT_PREFIX}START_AFTER. Separate repeated values with commas. Flags override
the environment, and empty variables are ignored.`;

/** A command whose options may stand in the environment; `help` follows their list. */
export function environmentCommand(name: string, description: string, help: string): Command {
  return new Command(name).description(description).addHelpText('after', `${ENVIRONMENT_HELP}\n\n${help}`);
}

/** A command that talks to a cluster. */
export function clientCommand(name: string, description: string, help: string): Command {
  const command = environmentCommand(name, description, help)
    .hook('preAction', endWithNpm)
    .hook('preAction', (_, called) => useContext(called));
  for (const option of COMMON_OPTIONS) command.addOption(option);
  return command;
}

/** The `list` command of a family. Its action reads {@link Settings.page}. */
export function listingCommand(description: string, help: string): Command {
  return addPageOptions(clientCommand('list', description, help)).option('--json', 'print a JSON array');
}

export function addPageOptions(command: Command): Command {
  return command
    .option('-l, --limit <number>', 'list this many entries, sorted by name (0 for no limit)')
    .option('--after <name>', 'start after this name');
}

const CREDENTIALS = ['api-key', 'token', 'cluster-key'] as const;

/** A context gives an option unless one of these is given: its port is that of its hosts, and not of others. */
const OVERRIDING: Readonly<Record<ContextOption, readonly string[]>> = {
  host: ['host', 'port'],
  port: ['host', 'port'],
  stream: ['stream'],
  'api-key': CREDENTIALS,
  token: CREDENTIALS,
  'cluster-key': CREDENTIALS,
  ca: ['ca', 'cluster-key'],
};

/** How commander marks what the command line did not say. */
const FROM_CONTEXT = 'config';

async function useContext(command: Command): Promise<void> {
  const settings = new Settings(command);
  let context: Context;
  try {
    context = await contextOf(settings.text('context'));
  } catch (error) {
    return settings.refuse('context', messageOf(error));
  }
  const said = [...context].filter(([option]) => !OVERRIDING[option].some((each) => settings.isGiven(each)));
  for (const [option, value] of said) settings.fromContext(option, value);
  // Checking what overrides the context does not put those flags to use.
  READ.set(command, new Set([...command.options.filter(({ long }) => long === '--context')]));
}

/** The options that each command has looked at. */
const READ = new WeakMap<Command, Set<Option>>();

/** The flags that were given, but that the command never looked at. */
export function unreadFlags(command: Command): Option[] {
  const read = READ.get(command);
  const isGiven = (option: Option): boolean => command.getOptionValueSource(option.attributeName()) === 'cli';
  return command.options.filter((option) => !option.negate && isGiven(option) && read?.has(option) === false);
}

/**
 * The values of a command's options: a flag beats the environment beats the user's context. What can't be is told with
 * the option's name; exit 2.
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

  /** What holds where neither a flag nor a variable says anything. */
  fromContext(name: string, value: string): void {
    this.command.setOptionValueWithSource(this.option(name).attributeName(), value, FROM_CONTEXT);
  }

  list(name: string): readonly string[] | undefined {
    const value = this.flagValue(name);
    if (Array.isArray(value)) return value.map(String);
    const values = this.variable(name)?.split(',');
    return name === 'data' ? values : values?.map((each) => each.trim());
  }

  flag(name: string): boolean {
    const flag = this.flagValue(name);
    if (typeof flag === 'boolean') return flag;
    const value = this.variable(name) ?? 'false';
    return parseBoolean(value) ?? this.refuse(name, `${JSON.stringify(value)} is neither true nor false`);
  }

  integer(name: string, min: number, max: number): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const value = parseQuantity(text, COUNT_UNITS);
    if (value !== undefined && value >= min && value <= max) return value;
    return this.refuse(name, `${JSON.stringify(text)} is not a whole number from ${min} to ${max}`);
  }

  /** One of some fixed words, in any case. */
  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const expected = `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`;
    return findWord(words, text) ?? this.refuse(name, `${JSON.stringify(text)} is not ${expected}`);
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

  /** An option's value as `read` makes it of its text; what that throws becomes a wrong command line. */
  parsed<T>(name: string, read: (text: string) => T): T | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : this.checked(name, () => read(text));
  }

  /** An option's text, which `check` has let pass. */
  checkedText(name: string, check: (text: string) => unknown): string | undefined {
    this.parsed(name, check);
    return this.text(name);
  }

  /** Runs a check of an option's value; what it throws becomes a wrong command line. */
  checked<T>(name: string, check: () => T): T {
    try {
      return check();
    } catch (error) {
      return this.refuse(name, messageOf(error));
    }
  }

  /** The same for an argument. */
  checkedArgument<T>(name: string, check: () => T): T {
    try {
      return check();
    } catch (error) {
      return this.fail(`argument <${name}>: ${messageOf(error)}`);
    }
  }

  /** The command line is wrong: tells which option, and ends with exit code 2. */
  refuse(name: string, why: string): never {
    const isOfVariable = !this.isFlagGiven(name) && this.variable(name) !== undefined;
    return this.fail(`${isOfVariable ? variableName(name) : `option '${this.option(name).flags}'`}: ${why}`);
  }

  /** An option that has to be given is not. `why` may go on behind "is missing". */
  missing(name: string, why = ''): never {
    return this.fail(`option '${this.option(name).flags}' is missing${why}`);
  }

  fail(message: string): never {
    return this.command.error(`error: ${message}`, { exitCode: EXIT.usage });
  }

  /** An empty variable counts as none: that is how a compose file or a unit leaves one out. */
  private variable(name: string): string | undefined {
    const value = process.env[variableName(name)];
    return value && !flagOnlyOptions(this.command).includes(name) ? value : undefined;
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
    READ.set(this.command, (READ.get(this.command) ?? new Set<Option>()).add(option));
    return option;
  }
}

/** Milliseconds. */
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

export function variableName(name: string): string {
  return ENVIRONMENT_PREFIX + name.replaceAll('-', '_').toUpperCase();
}

export function streamOf(settings: Settings): string {
  return settings.checkedText('stream', (text) => checkStreamName(text, 'stream')) ?? DEFAULT_STREAM;
}

/** A client of the cluster and the stream that are meant. The library is loaded only now: that takes its time. */
export async function openClient(settings: Settings, options: ClientOptions = {}): Promise<FlotillaClient> {
  const { FlotillaClient, parseHost } = await import('../../src/client/index.js');
  const port = settings.integer('port', 1, 65535) ?? 3000;
  const stream = streamOf(settings);
  const security = await securityOf(settings);
  const hosts = settings.parsed('host', (text) => text.split(',').map((part) => parseHost(part, port)));
  if (settings.isFlagGiven('port') && hosts?.every((host) => !host.endsWith(`:${port}`)))
    warn('--port has no effect, because every host has its own port');
  // All that it can still refuse is the list of hosts.
  return settings.checked(
    'host',
    () => new FlotillaClient({ hosts: hosts ?? `localhost:${port}`, stream, ...security, ...options }),
  );
}

/** How the client gets into a cluster that has a key: as its holder, or with an API key or a token. */
async function securityOf(settings: Settings): Promise<Pick<ClientOptions, 'ca' | 'apiKey' | 'token' | 'identity'>> {
  const ca = settings.parsed('ca', (path) => readTextFile(path));
  const [isKeyFlag, isTokenFlag] = [settings.isFlagGiven('api-key'), settings.isFlagGiven('token')];
  const token = isKeyFlag && !isTokenFlag ? undefined : settings.text('token');
  const apiKey = token === undefined ? settings.text('api-key') : undefined;
  if (token !== undefined && isKeyFlag === isTokenFlag && settings.isGiven('api-key'))
    warn('--api-key has no effect, because --token is set too');
  if (!settings.isGiven('cluster-key')) return { ca, apiKey, token };
  const authority = await authorityOf(settings);
  // An API key or a token says who calls, also where the cluster's key says how to get there.
  const identity = (apiKey ?? token) === undefined ? authority.identify('flotilla', []) : undefined;
  return { ca: ca ?? authority.certificate, apiKey, token, identity };
}

/** The authority that the file of --cluster-key makes. */
export async function authorityOf(settings: Settings) {
  const { CertificateAuthority, ClusterKey } = await import('../../src/security/index.js');
  const key = settings.parsed('cluster-key', (path) => ClusterKey.parse(readTextFile(path)));
  if (key === undefined) return settings.missing('cluster-key', ': specify the key file that the nodes use');
  return new CertificateAuthority(key.authorityKey);
}

/** Closes the client, whatever becomes of `run`. */
export async function withClient<Result>(
  settings: Settings,
  run: (client: FlotillaClient) => Promise<Result>,
  options?: ClientOptions,
): Promise<Result> {
  const client = await openClient(settings, options);
  try {
    return await run(client);
  } finally {
    await client.close();
  }
}

/**
 * {@link withClient} for what changes nothing: its outcome is never unknown, so that a failure which leaves it open
 * says that no node has answered.
 */
export async function withReader<Result>(...args: Parameters<typeof withClient<Result>>): Promise<Result> {
  try {
    return await withClient(...args);
  } catch (error) {
    if (!(error instanceof FlotillaError) || ERRORS[error.code].exit !== ERRORS.OUTCOME_UNKNOWN.exit) throw error;
    throw new FlotillaError('UNREACHABLE', `no node responded: ${error.message}`, { cause: error });
  }
}

/** The options of a command that works on a stopped node's directory. */
export function addDirectoryOptions(command: Command): Command {
  return command
    .option('-d, --data-dir <dir>', 'the data directory of a stopped node (default: .flotilla)')
    .option('-A, --actor-id <id>', 'node to read, if the directory contains several');
}

export function dataDirOf(settings: Settings): string {
  return pathOf(settings, 'data-dir') ?? '.flotilla';
}

/** An empty path would be the working directory: more likely a variable of a script is not set. */
export function pathOf(settings: Settings, name: string): string | undefined {
  const path = settings.text(name);
  return path === '' ? settings.refuse(name, 'it is empty') : path;
}

export function actorIdOf(settings: Settings): number | undefined {
  return settings.integer('actor-id', 1, LIMITS.actorIdMax);
}

/**
 * The nodes that are meant: the one that is named, else all that are there. A directory without any is a wrong command
 * line.
 */
export async function nodesMeant(settings: Settings): Promise<StoppedNodeAddress[]> {
  const dataDir = dataDirOf(settings);
  const actor = actorIdOf(settings);
  if (actor !== undefined) return [{ dataDir, actor }];
  const { nodesIn } = await import('../../src/offline/index.js');
  const actors = await nodesIn(dataDir);
  if (actors.length === 0) settings.fail(`${dataDir} contains no node data; check --data-dir`);
  return actors.map((found) => ({ dataDir, actor: found }));
}
