import { clientOf, counter, FlotillaError, invalidArgument, LIMITS, logIndex } from '../../base/index.ts';
import { type LogRecord, type PackedBody, type proto, sha256Hex } from '../../codecs/index.ts';
import { checkProjectionName, formatEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import {
  findImport,
  importConflict,
  importKey,
  importStepsIn,
  type NamedImport,
  NO_EVENTS,
  proposedImportStep,
} from '../../state-machines/stream/index.ts';
import { retryIfOvertaken, type Stream } from '../../stream/index.ts';
import { authorizeCall, type Scope, uncounted } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { requireIncarnation } from '../context/streams.ts';
import {
  type AppendAdmission,
  type BatchContent,
  countEvents,
  type NewBatch,
  type Receipt,
} from '../produce/append-admission.ts';
import { Reader, type ReadResources } from '../read/read-resources.ts';
import { outlookOf } from './import-outlook.ts';

interface StepRequest
  extends Omit<proto.AppendToImportRequest, 'events' | 'packed' | 'versions'>,
    Pick<NewBatch, 'versionExemptions' | 'kinds'> {}

type ListRequest = Omit<proto.ListImportsRequest, 'withOutlook'> & { readonly withOutlook?: boolean };

/** The receiving node has validated the body. */
type CheckedRequest = StepRequest & { readonly body: PackedBody | undefined };

/** Appends the batches of named imports, and manages their cursors. */
export class ImportUseCases {
  readonly list: Call<ListRequest, proto.ListImportsResponse>;
  /** Without content, only the cursor changes, and there is no receipt. */
  readonly append: Call<StepRequest & { readonly content: BatchContent | undefined }, Receipt | undefined>;
  readonly ranges: Call<proto.ListImportRangesRequest, proto.ListImportRangesResponse>;
  readonly delete: Call<proto.DeleteImportRequest, void>;

  constructor(dispatcher: Dispatcher, admission: AppendAdmission, readResources: ReadResources) {
    this.list = dispatcher.register(OPERATIONS.listImports, list);
    this.delete = dispatcher.register(OPERATIONS.deleteImport, remove);
    this.ranges = dispatcher.register(OPERATIONS.listImportRanges, (context, request: proto.ListImportRangesRequest) =>
      readResources.admit(() => rangesOf(context, request, readResources)),
    );
    const appendOnLeader = dispatcher.register(OPERATIONS.appendToImport, (context, request: CheckedRequest) =>
      admission.track(append(context, request, admission)),
    );
    this.append = async (caller, { content, ...step }) => {
      authorizeCall(caller, OPERATIONS.appendToImport, step);
      checkStep(step);
      // A step without events also writes a record.
      if (content === undefined) caller.meter?.events(1);
      else countEvents(caller, content);
      const body = content && admission.toRelayed({ stream: step.stream, content }).content.packed;
      return await appendOnLeader(uncounted(caller), { body, ...step });
    };
  }
}

function checkStep({ name, revision, expectedRevision, cursor, previousCursor }: StepRequest): void {
  checkProjectionName(name, 'name');
  if (!/^[A-Za-z0-9-]{1,64}$/.test(revision) || revision === expectedRevision)
    throw invalidArgument('revision: must be 1 to 64 letters, digits and hyphens, and new for each batch');
  checkCursor(cursor, 'cursor');
  if (previousCursor) checkCursor(previousCursor, 'previous_cursor');
}

function checkCursor(cursor: string, field: string): void {
  if (Buffer.byteLength(cursor) > LIMITS.importCursorBytes)
    throw invalidArgument(`${field}: exceeds the limit of ${LIMITS.importCursorBytes} bytes`);
  try {
    JSON.parse(cursor);
  } catch {
    throw invalidArgument(`${field}: must be JSON text; put a string in double quotes`);
  }
}

/** An import belongs to a set of namespaces instead of an account, so that it survives the replacement of a key. */
function hashOf(scope: Scope | undefined): string | undefined {
  return scope && sha256Hex(Buffer.from(JSON.stringify([...new Set(scope.globs)].sort()))).slice(0, 32);
}

/** Also rejects a caller without limits, which would otherwise skip rows because of a cursor that a tenant has set. */
function importToContinue({ stream, scope }: StreamContext, name: string): NamedImport | undefined {
  const known = findImport(stream.state.imports, name);
  if (known === undefined || known.scope === hashOf(scope)) return known;
  throw new FlotillaError(
    'PERMISSION_DENIED',
    `import "${name}" was started with the permission to append to other namespaces; ` +
      'continue it with a key for the same namespaces, or use another name for another source',
  );
}

function visibleImports({ stream, scope }: StreamContext): NamedImport[] {
  const hash = hashOf(scope);
  return stream.state.imports.filter((each) => hash === undefined || each.scope === hash);
}

function requireImport(context: StreamContext, name: string): NamedImport {
  checkProjectionName(name, 'name');
  const known = findImport(visibleImports(context), name);
  if (known !== undefined) return known;
  const limit = context.scope === undefined ? '' : " for the caller's namespaces";
  throw new FlotillaError('NOT_FOUND', `name: the stream has no import "${name}"${limit}`);
}

function list(context: StreamContext, request: ListRequest): proto.ListImportsResponse {
  const { group, state } = context.stream;
  const selected = request.name === '' ? visibleImports(context) : [importToContinue(context, request.name) ?? []];
  const imports = selected
    .flat()
    .sort((left, right) => (left.name < right.name ? -1 : 1))
    .map(({ scope, firstIndex, last, ...listed }) => ({ previousCursor: '', ...listed }));
  const outlook = request.withOutlook ? outlookOf(context) : undefined;
  return { imports, incarnation: group.incarnation, receiverCount: state.groups.all().length, outlook };
}

async function append(
  context: StreamContext,
  request: CheckedRequest,
  admission: AppendAdmission,
): Promise<Receipt | undefined> {
  const { stream, caller, scope } = context;
  const { name, expectedRevision, revision, cursor, previousCursor, body } = request;
  admission.requireOpen();
  requireIncarnation(stream, request.incarnation);
  const isCurrent = (): boolean =>
    [expectedRevision, revision].includes(findImport(stream.state.imports, name)?.revision ?? '');
  // A new leader may not have applied the previous step yet.
  if (!isCurrent()) await stream.group.state.reached(await stream.group.confirmReadIndex());
  const known = importToContinue(context, name);
  if (!isCurrent()) throw importConflict(name);
  // Admission compares the revisions again, so the step is only appended if it was derived from the latest one.
  const { count = 0, startChecksum = request.startChecksum } = (expectedRevision !== '' && known) || {};
  const events = body?.count ?? 0;
  const position = {
    cursor,
    revision,
    count: count + events,
    startChecksum,
    scope: hashOf(scope),
    ...(previousCursor && { previousCursor }),
  };
  const step = proposedImportStep({ name, events, position }, expectedRevision);
  const actor = caller.via ?? stream.group.self;
  if (body === undefined) return void (await stream.appendToImport(actor, step, NO_EVENTS));
  const { versionExemptions, kinds } = request;
  const checks = { ...(versionExemptions && { versionExemptions }), ...(kinds && { kinds }) };
  const batch = { stream: request.stream, ...checks, content: { kind: 'checked', body } } as const;
  return await admission.append(caller, batch, stream, () => stream.appendToImport(actor, step, body, clientOf(caller)))
    .receipt;
}

async function remove(context: StreamContext, request: proto.DeleteImportRequest): Promise<void> {
  const { stream } = context;
  const { name } = requireImport(context, request.name);
  await stream.appendToImport(stream.group.self, proposedImportStep({ name, events: 0 }, ''), NO_EVENTS);
}

async function rangesOf(
  context: StreamContext,
  { name, fromIndex }: proto.ListImportRangesRequest,
  readResources: ReadResources,
): Promise<proto.ListImportRangesResponse> {
  const { stream, signal = new AbortController().signal } = context;
  const { firstIndex, last, count } = requireImport(context, name);
  const read = async (): Promise<LogRecord[]> => {
    const from = logIndex(Math.max(fromIndex, firstIndex, stream.first.index + 1));
    return from > last.index ? [] : await stream.group.read(from, last.index, LIMITS.importScanBytes);
  };
  const records = await new Reader(readResources, signal).withRecords(() => retryIfOvertaken(stream.group, read));
  const through = records.at(-1)?.index ?? last.index;
  const ranges = records.flatMap((record) => (record.kind === 'events' ? rangesIn(record, name, stream) : []));
  return { ranges, nextIndex: through < last.index ? through + 1 : 0, count };
}

function rangesIn({ payload }: LogRecord, name: string, stream: Stream): proto.ImportRange[] {
  return (importStepsIn(payload) ?? []).flatMap(({ header: { baseCounter, actor }, step }) => {
    const first = Math.max(baseCounter, stream.first.firstCounter);
    const end = baseCounter + step.events;
    if (step.position === undefined || first >= end || importKey(step.name) !== importKey(name)) return [];
    const idOf = (value: number): string => formatEventId({ counter: counter(value), actor });
    return { firstId: idOf(first), lastId: idOf(end - 1), offset: step.position.count - (end - first) };
  });
}
