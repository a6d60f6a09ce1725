import { isatty } from 'node:tty';
import { styleText } from 'node:util';
import { type Level, type Logger as PinoLogger, pino, stdSerializers, stdTimeFunctions } from 'pino';
import { escapeControls, escapeControlsInJson, maskSecrets, oneLine } from '../base/index.ts';
import type { Logger } from '../raft-group/index.ts';
import { LogSink } from './log-sink.ts';

/** The module names that appear in log lines and in `--log MODULE=LEVEL`. */
export const LOG_MODULES = ['node', 'raft', 'storage', 'peer', 'api', 'http', 'formation'] as const;

export type LogModule = (typeof LOG_MODULES)[number];

/** The log levels, most verbose first. */
export const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const;

export type LogLevel = (typeof LOG_LEVELS)[number];

export interface LogLevels {
  /** The level of every module that is not listed in `modules`. */
  readonly default: LogLevel;
  readonly modules: Readonly<Partial<Record<LogModule, LogLevel>>>;
}

/** `stdout` is human-readable on a terminal and JSON otherwise. Files get JSON, as do descriptors unless `readable`. */
export type LogDestination =
  | { readonly kind: 'stdout' }
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'descriptor'; readonly descriptor: number; readonly readable: boolean };

export interface LoggingOptions {
  readonly levels: LogLevels;
  readonly destination: LogDestination;
  /** The actor id, which is included in every line. */
  readonly actor: number;
  /** Called for each line that could not be written. */
  readonly onDrop?: () => void;
}

export interface Logging {
  logger(module: LogModule): Logger;
  /** Logs a final message before the process exits, and flushes synchronously as far as possible. */
  fatal(fields: Record<string, unknown>, message: string): void;
  /** Resolves when everything is written, or after `LIMITS.logFlushMs`. */
  flush(): Promise<void>;
  /** Reopens the log file after rotation. On failure, it throws and keeps using the old file. */
  reopen(): void;
  /** Releases the log's file descriptor. */
  close(): void;
}

/**
 * Creates a node's loggers. Each line is a JSON object with `time` (ISO 8601 UTC), `level`, `module`, `actor`, any
 * additional fields and `msg`. Throws if the log file cannot be opened.
 */
export function createLogging({ levels, destination, actor, onDrop }: LoggingOptions): Logging {
  const sink = new LogSink(targetOf(destination), onDrop);
  const readable =
    destination.kind === 'descriptor' ? destination.readable : destination.kind === 'stdout' && isatty(1);
  const format = readable ? readableLine : escapeControlsInJson;
  const root = pino(
    {
      level: 'debug',
      base: { actor },
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: stdSerializers.errWithCause, cause: stdSerializers.errWithCause },
    },
    { write: (line: string) => sink.write(format(maskedLine(line))) },
  );
  const loggers = new Map(LOG_MODULES.map((module) => [module, moduleLogger(root, module, levels)]));
  const own = moduleLogger(root, 'node', levels);
  return {
    logger: (module) => loggers.get(module) ?? own,
    fatal: (fields, message) => {
      own.fatal(fields, message);
      sink.flushSync();
    },
    flush: () => sink.flush(),
    reopen: () => sink.reopen(),
    close: () => sink.close(),
  };
}

/** Masks each string separately, so that the line stays valid JSON. */
function maskedLine(line: string): string {
  if (maskSecrets(line) === line) return line;
  const mask = (_: string, value: unknown): unknown => (typeof value === 'string' ? maskSecrets(value) : value);
  return `${JSON.stringify(JSON.parse(line), mask)}\n`;
}

function targetOf(destination: LogDestination): string | number {
  switch (destination.kind) {
    case 'stdout':
      return 1;
    case 'file':
      return destination.path;
    case 'descriptor':
      return destination.descriptor;
  }
}

function moduleLogger(root: PinoLogger, module: LogModule, levels: LogLevels): PinoLogger {
  const level: Level | 'silent' = levels.modules[module] ?? levels.default;
  return root.child({ module }, { level });
}

const COLOURS = { debug: 'blue', info: 'green', warn: 'yellow', error: 'red', fatal: 'red' } as const;

/** The fields that {@link createLogging} includes in every line. */
interface LogLine {
  readonly time: string;
  readonly level: keyof typeof COLOURS;
  readonly module: string;
  readonly actor: number;
  readonly msg: string;
  readonly error?: { readonly stack?: string };
}

/** Formats a human-readable line: local time, level, module, message and fields, followed by any stack trace. */
function readableLine(line: string): string {
  const { time, level, module, actor: _, msg, ...fields } = JSON.parse(line) as LogLine;
  const date = new Date(time);
  const localTime = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(11, 23);
  const colouredLevel = styleText(COLOURS[level], level.toUpperCase(), { validateStream: false });
  const rest = JSON.stringify(fields, (key, value: unknown) => (key === 'stack' ? undefined : value));
  // A stack starts with the error's message. Indent it so that its lines cannot be mistaken for log lines.
  const stack = fields.error?.stack?.replace(/\n(?! )/g, '\n    ');
  const words = [
    `[${localTime}] ${colouredLevel}: ${module}: ${oneLine(String(msg))}`,
    ...(rest === '{}' ? [] : [escapeControlsInJson(rest)]),
  ].join(' ');
  return `${words}${stack === undefined ? '' : `\n${escapeControls(stack)}`}\n`;
}
