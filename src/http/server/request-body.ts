import type { IncomingMessage, ServerResponse } from 'node:http';
import type { TimeSlicer } from '../../async/index.ts';
import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { decodeText, JsonOutline, redactedSyntaxProblem, Utf8Converter } from '../../codecs/index.ts';
import {
  JSON_TYPE,
  type JsonSplitter,
  type JsonText,
  LineSplitter,
  NDJSON_TYPE,
  PendingText,
  ValueSplitter,
} from '../events/json-texts.ts';
import type { Schema, ValueOf } from '../openapi/schema.ts';
import { BODY, checkValue } from '../openapi/validation.ts';
import type { BodyMemory, BodyShare } from './body-memory.ts';
import { decoded, isEncodingError } from './compression.ts';

export interface RequestBodyOptions {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** Aborted when the caller disconnects or the response is complete. */
  readonly signal: AbortSignal;
  readonly memory: BodyMemory;
  /** Time slicing shared by all bodies that are parsed into events, so that none blocks the event loop. */
  readonly slices: TimeSlicer;
}

/** The memory of an empty object, which is the value that takes the most for its text. */
const VALUE_BYTES = 64;

type OnText = (text: JsonText) => Promise<void> | void;

/** A request body that is read on demand. The bytes read count against the memory budget until they are released. */
export class RequestBody {
  private readonly options: RequestBodyOptions;
  private share: BodyShare | undefined;
  /** The sender, once it is authenticated. */
  principal = '';
  /** The request's fields for the audit log. Default: the top-level fields of a JSON body. */
  subject: Readonly<Record<string, unknown>> = {};

  constructor(options: RequestBodyOptions) {
    this.options = options;
  }

  /**
   * Returns the content type, which must be one of `types`. This prevents CSRF, because web pages can send some other
   * types to any server, including localhost, without a preflight.
   */
  typeAmong(types: readonly string[]): string {
    const [type = ''] = (this.options.request.headers['content-type'] ?? '').toLowerCase().split(';', 1);
    const known = types.find((each) => each === type.trim());
    if (known !== undefined) return known;
    throw invalidArgument(`content-type: must be ${types.join(' or ')}, such as: curl -H 'content-type: ${types[0]}'`);
  }

  /** Reads the whole body as JSON and validates it against a schema. */
  async json<S extends Schema>(schema: S): Promise<ValueOf<S>> {
    return (await this.jsonWithText(schema)).value;
  }

  /** Returns the array or object under `key` as its source text. In `value`, it is empty. */
  async jsonWithText<S extends Schema>(
    schema: S,
    key?: string,
    bytesMax?: number,
  ): Promise<{ readonly value: ValueOf<S>; readonly text: string | undefined }> {
    this.typeAmong([JSON_TYPE]);
    const outline = new JsonOutline(await this.text(bytesMax), key);
    await this.memory.hold(VALUE_BYTES * Math.min(outline.valueCount, LIMITS.jsonValues));
    const value = outline.parse(BODY, redactedSyntaxProblem);
    const text = outline.unparsed;
    if (typeof value === 'object') this.subject = { ...value };
    return { value: checkValue(schema, value, BODY), text };
  }

  /** Rejects a body on a route that reads only these query parameters. An empty object is allowed. */
  async requireEmpty(parameters: readonly string[]): Promise<void> {
    if (this.isAbsent || /^(?:\{\s*\}|null|"")?$/.test((await this.text()).trim())) return;
    throw invalidArgument(`${BODY}: this request takes no body; use the query parameters ${parameters.join(', ')}`);
  }

  /** For a deletion that ignores its body. Any other content is allowed, because some clients send the resource. */
  async refuseDryRun(): Promise<void> {
    if (!this.isAbsent && /"dry[_-]?run"\s*:\s*"?(?:true|yes|1)/i.test(await this.text()))
      throw invalidArgument(`${BODY}: this request has no dry run, so nothing was deleted; omit the body to delete`);
  }

  private get isAbsent(): boolean {
    const { headers } = this.options.request;
    return Number(headers['content-length'] ?? 0) === 0 && headers['transfer-encoding'] === undefined;
  }

  private async text(bytesMax: number = LIMITS.httpSettingsBytes): Promise<string> {
    const pending = new PendingText();
    for await (const piece of this.pieces(bytesMax)) pending.add(piece);
    return decodeText(pending.bytes, BODY);
  }

  /** Reads the whole body as the data of one event. */
  async bytes(): Promise<Uint8Array> {
    const pending = new PendingText();
    for await (const piece of this.pieces(LIMITS.httpEventBytes)) pending.add(piece);
    return pending.bytes;
  }

  /** Like {@link eachText}, for texts that have already been read. */
  async eachOf(texts: readonly string[], onText: OnText): Promise<void> {
    await this.emitSliced(
      texts.map((text, at) => ({ text, number: at + 1, bytes: 0 })),
      onText,
    );
  }

  /** Calls `onText` for each JSON text in the body, and waits if it returns a promise. See {@link JsonSplitter}. */
  async eachText(type: string, onText: OnText, bytesMax = Number.POSITIVE_INFINITY): Promise<void> {
    const splitter: JsonSplitter = type === NDJSON_TYPE ? new LineSplitter() : new ValueSplitter();
    for await (const piece of this.pieces(bytesMax, new Utf8Converter(BODY)))
      await this.emitSliced(splitter.take(piece), onText);
    await this.emitSliced(splitter.end(), onText);
    // Processing the complete batch also takes time, so yield first.
    if (this.options.slices.isDue) await this.options.slices.next();
  }

  private async emitSliced(texts: Iterable<JsonText>, onText: OnText): Promise<void> {
    const { slices } = this.options;
    for (const text of texts) {
      if (slices.isDue) await slices.next();
      const taken = text.isBlank === true ? this.memory.release(text.bytes) : onText(text);
      if (taken !== undefined) await taken;
    }
  }

  /** The memory held by the body and the objects parsed from it. */
  get memory(): BodyShare {
    this.share ??= this.options.memory.open(this.principal, this.options.signal);
    return this.share;
  }

  /** Releases any memory that the body still holds. */
  close(): void {
    this.share?.close();
  }

  /** A body with a size limit is buffered in full and must arrive within a timeout. */
  private async *pieces(bytesMax: number, converter?: Utf8Converter): AsyncGenerator<Uint8Array, void, void> {
    const { request, response, signal } = this.options;
    const tooLarge = () => new FlotillaError('MESSAGE_TOO_LARGE', `${BODY}: is larger than ${bytesMax} bytes`);
    if (Number(request.headers['content-length'] ?? 0) > bytesMax) throw tooLarge();
    const { pieces, windowBytes, close } = decoded(request);
    if (request.headers.expect !== undefined) response.writeContinue();
    const isEndless = bytesMax === Number.POSITIVE_INFINITY;
    const { late, end } = isEndless ? NO_TIMEOUT : bodyTimeout(LIMITS.httpBodyMs);
    // Corrupt compressed data is detected only at its end, so a compressed upload of up to one batch is fully decoded
    // before any of it is used.
    let isVerifying = isEndless && windowBytes > 0 && 'content-length' in request.headers;
    const waiting: Uint8Array[] = [];
    const hold = (bytes: number) =>
      isEndless && !isVerifying ? this.memory.holdBriefly(bytes) : this.memory.hold(bytes);
    try {
      if (windowBytes > 0) await hold(windowBytes);
      for (let bytes = 0; ;) {
        const next = pieces.next().catch(throwReadError);
        const { done, value } = await (late === undefined ? next : Promise.race([next, late]));
        const piece = done === true ? converter?.end() : (converter?.take(value) ?? value);
        if (piece === undefined || (done === true && piece.byteLength === 0)) return yield* waiting;
        if (signal.aborted) throwDisconnected();
        bytes += piece.byteLength;
        if (bytes > bytesMax) throw tooLarge();
        await hold(piece.byteLength);
        // A short chunk is a view of a much larger decoder buffer, so copy it.
        waiting.push(isVerifying ? Buffer.from(piece) : piece);
        isVerifying &&= bytes <= LIMITS.httpBatchBytes && waiting.length <= LIMITS.httpBatchEvents;
        if (!isVerifying) yield* waiting.splice(0);
      }
    } finally {
      end();
      close();
    }
  }
}

function throwReadError(error: unknown): never {
  if (isEncodingError(error))
    throw invalidArgument(`${BODY}: does not match its content-encoding: ${error.message}`, { cause: error });
  return throwDisconnected();
}

function throwDisconnected(): never {
  throw new FlotillaError('CANCELLED', 'the caller disconnected');
}

interface BodyTimeout {
  /** Rejects on timeout. Each `Promise.race` with it retains memory, so it is undefined for unbounded bodies. */
  readonly late: Promise<never> | undefined;
  readonly end: () => void;
}

const NO_TIMEOUT: BodyTimeout = { late: undefined, end: () => undefined };

function bodyTimeout(ms: number): BodyTimeout {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const message = `${BODY}: not received within ${ms} ms; nothing was done`;
  const timer = setTimeout(() => reject(new FlotillaError('DEADLINE_EXCEEDED', message)), ms);
  return { late, end: () => clearTimeout(timer) };
}
