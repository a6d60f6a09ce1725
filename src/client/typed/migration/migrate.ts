import { FlotillaError, invalidArgument, LIMITS } from '../../../base/index.ts';
import { proto } from '../../../codecs/index.ts';
import { addTags } from '../../admin/added-tags.ts';
import { definitionsByGlob } from '../../admin/recorded-definitions.ts';
import { callWithRetry } from '../../connection/call-with-retry.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import { signalOf, throwIfAborted } from '../../connection/signals.ts';
import { changeJobs, listJobs } from '../../consumers/group-jobs.ts';
import { wordOf } from '../../options/arguments.ts';
import { warnIfRejected } from '../../options/callbacks.ts';
import { optionsCheck } from '../../options/option-check.ts';
import { warnOnce } from '../../options/warnings.ts';
import type { Event } from '../../read/event.ts';
import type { EventCatalog } from '../event-catalog.ts';
import type { EventKind } from '../event-kind.ts';
import type { UntypedClient } from '../untyped-client.ts';
import { skippingConsumers, typeProblems } from './affected-consumers.ts';
import { KindSurvey } from './kind-survey.ts';
import { type MigrateOptions, type MigrationProblem, type MigrationReport, PROBLEM_CODES } from './migration-report.ts';
import { endIdOf, eventsAfter, forEachKind, sampleAfter } from './stored-events.ts';

const checkMigrateOptions = optionsCheck<MigrateOptions>({
  dryRun: 'boolean',
  validate: 'any',
  accept: 'any',
  onProgress: 'function',
  signal: 'signal',
});

const EVENTS_PER_CALL = 4000;
/** An interrupted migration reads the events of at most this many calls again. */
const CALLS_PER_RECORD = 10;
const LISTED_PROBLEMS = 8;

/** One call of `migrate()`. It reads everything that it needs to report before it writes anything (ADR 47). */
export class Migration {
  private readonly client: UntypedClient;
  private readonly context: ClientContext;
  private readonly catalog: EventCatalog;
  private readonly options: MigrateOptions;
  private readonly signal: AbortSignal | undefined;
  /** Later events are left to the next migration. Empty if the stream has none. */
  private endId = '';
  private checked = 0;
  private tagged = 0;
  private skipping: Awaited<ReturnType<typeof skippingConsumers>> | undefined;

  constructor(client: UntypedClient, context: ClientContext, catalog: EventCatalog, options: MigrateOptions) {
    this.signal = signalOf(options, checkMigrateOptions);
    wordOf(options.validate, ['sample', 'all'], 'validate');
    checkAccepted(options.accept);
    this.client = client;
    this.context = context;
    this.catalog = catalog;
    this.options = options;
  }

  async run(): Promise<MigrationReport> {
    const { context, catalog, signal } = this;
    const { dryRun = false, validate } = this.options;
    if (!dryRun) {
      // This writes nothing, but checks the permission before a long read.
      await this.record([], '');
      // This needs `read` for all namespaces. A caller that sees only some events cannot declare a tag complete.
      await this.client.channels({ limit: 1, signal });
    }
    // Fetch the definitions before the end of the stream, so that no recorded position is after that end.
    const recorded = await definitionsByGlob(context, signal);
    this.endId = await endIdOf(context, signal);
    const surveys = catalog.kinds.map(
      (kind) => new KindSurvey(kind, recorded.get(kind.template.glob), validate === 'all'),
    );
    await forEachKind(surveys, (survey) => this.sample(survey));
    await this.scan(surveys);
    const changes = surveys.flatMap((survey) => survey.changes());
    const problems = surveys.flatMap((survey) => survey.problems(context.stream));
    problems.push(...(await typeProblems(this.client, surveys, signal)));
    if (dryRun) return { changes, problems };

    this.requireAccepted(problems, surveys);
    // Reset invalid progress before adding tags, because the added tags would hide it from the next run.
    await this.record(surveys, '');
    const untagged = surveys.filter((survey) => survey.untagged > 0);
    const totalEvents = untagged.reduce((sum, survey) => sum + survey.untagged, 0);
    for (const [after, some] of byScanStart(untagged)) await this.tag(some, after, totalEvents);
    if (totalEvents > 0) await this.retryDeclined();
    return { changes, problems };
  }

  /** A worker declines a job whose handler needed the migration. */
  private async retryDeclined(): Promise<void> {
    const { client, context, signal } = this;
    for (const { name, declined } of await client.groups({ signal })) {
      const jobs = declined > 0 ? await listJobs(context, name, { signal }) : [];
      const ids = jobs.filter(({ state }) => state === 'declined').map(({ id }) => id);
      // The list is limited, so retry all jobs if it lacks some.
      if (declined > 0)
        await changeJobs(context, name, 'retryJobs', ids.length < declined ? { signal } : { ids, signal });
    }
  }

  private async sample(survey: KindSurvey): Promise<void> {
    const { context, endId, signal } = this;
    const { sampleIds = [], invalidIds = [], checkedThrough = '' } = survey.recorded ?? {};
    const fetch = (id: string) => this.client.get(id, { signal }).catch(undefinedIfGone);
    const events = await Promise.all([...sampleIds, ...invalidIds].map(fetch));
    for (const event of events) if (event !== undefined) survey.sample(event);
    const isUnchanged = survey.standing !== 'new' && !survey.hasFailures && !events.includes(undefined);
    const after = isUnchanged ? checkedThrough : '';
    if (after >= endId) return;
    const options = { limit: LIMITS.migrationSampleEvents, endAt: endId, signal };
    for await (const event of sampleAfter(context, survey.kind, after, options)) survey.sample(event);
  }

  private async scan(surveys: readonly KindSurvey[]): Promise<void> {
    for (const [after, some] of byScanStart(surveys)) {
      for (const survey of some) survey.beginScan();
      for await (const events of this.eventsOf(some, after)) {
        for (const [survey, event] of events) {
          const missing = survey.scan(event);
          if (missing.length === 0) continue;
          this.skipping ??= await skippingConsumers(this.client, this.context, this.signal);
          for (const name of this.skipping(event, missing, survey.isAwaited(event, missing)))
            survey.skippedBy.add(name);
        }
        this.checked += events.length;
        warnIfRejected(
          'onProgress',
          this.options.onProgress?.({ phase: 'checking', events: this.checked, totalEvents: undefined }),
        );
      }
      // Scan earlier events too if the scan has revealed a new tag or a changed value, which they may also need.
      await this.scan(some.filter(({ scanAfter = after }) => scanAfter < after));
    }
  }

  private async tag(surveys: readonly KindSurvey[], after: string, totalEvents: number): Promise<void> {
    const { context, signal } = this;
    const page: { id: string; tags: readonly string[] }[] = [];
    let calls = 0;
    let searches = 0;
    let lastCounter = Number.NEGATIVE_INFINITY;
    const send = async (events: typeof page): Promise<void> => {
      throwIfAborted(signal);
      await addTags(context, events, { signal });
      this.tagged += events.length;
      if (++calls % CALLS_PER_RECORD === 0) await this.record(surveys, events.at(-1)?.id ?? '');
      warnIfRejected('onProgress', this.options.onProgress?.({ phase: 'tagging', events: this.tagged, totalEvents }));
    };
    let sending = Promise.resolve();
    try {
      for await (const events of this.eventsOf(surveys, after))
        for (const [survey, event] of events) {
          const tags = survey.tagsToAdd(event);
          if (tags.length === 0) continue;
          searches += Math.min(1, (event.counter - lastCounter) / LIMITS.linkGapEvents);
          lastCounter = event.counter;
          if (page.push({ id: event.id, tags }) < EVENTS_PER_CALL && searches < LIMITS.linkSearches) continue;
          searches = 0;
          await sending;
          sending = send(page.splice(0));
          // Prevent an unhandled rejection, because the result is awaited only after the next page is read.
          sending.catch(() => undefined);
        }
    } finally {
      await sending;
    }
    if (page.length > 0) await send(page);
    await this.record(surveys, this.endId);
  }

  private async *eventsOf(surveys: readonly KindSurvey[], after: string): AsyncGenerator<[KindSurvey, Event][]> {
    if (after >= this.endId) return;
    const byKind = new Map<EventKind | undefined, KindSurvey>(surveys.map((survey) => [survey.kind, survey]));
    const templates = surveys.map(({ kind }) => kind.template.glob);
    const options = { templates, endAt: this.endId, consistency: 'confirmed', signal: this.signal } as const;
    for await (const events of eventsAfter(this.context, after, options)) {
      const pairs: [KindSurvey, Event][] = [];
      for (const event of events) {
        const survey = byKind.get(this.catalog.kindAt(event.namespace));
        if (survey !== undefined) pairs.push([survey, event]);
      }
      yield pairs;
    }
  }

  private async record(surveys: readonly KindSurvey[], taggedThrough: string): Promise<void> {
    const { context, signal } = this;
    const definitions = surveys.map((survey) => survey.toRecord(this.endId, taggedThrough));
    const request = { stream: context.stream, incarnation: context.incarnation.first, definitions };
    await callWithRetry(context, proto.DefinitionServiceDefinition, 'recordDefinitions', request, { signal });
  }

  private requireAccepted(problems: readonly MigrationProblem[], surveys: readonly KindSurvey[]): void {
    const { accept = [] } = this.options;
    const open: string[] = [];
    for (const { code, template, message } of problems) {
      const matches = (each: (typeof accept)[number]): boolean =>
        typeof each === 'string' ? each === code : each.code === code && each.template === template;
      if (accept.some(matches)) continue;
      // Only warn after a rollback: the earlier release must start, and its code cannot be changed to accept
      // the problem.
      const survey = surveys.find(({ description }) => description.template === template);
      if (survey?.standing === 'earlier')
        warnOnce('FLOTILLA_NEWER_MIGRATION', `a later release has run migrate(); ${message}`);
      else open.push(`${code}: ${message}`);
    }
    if (open.length === 0) return;
    throw new FlotillaError(
      'MIGRATION_REFUSED',
      `migrate() changed nothing, because of ${open.length} ${open.length === 1 ? 'problem' : 'problems'}. ` +
        `${open.slice(0, LISTED_PROBLEMS).join('. ')}. To migrate anyway, list each code in the accept option`,
    );
  }
}

/** Kinds that start at the same id share one read. */
function byScanStart(surveys: readonly KindSurvey[]): Map<string, KindSurvey[]> {
  const groups = new Map<string, KindSurvey[]>();
  for (const survey of surveys) {
    const { scanAfter } = survey;
    if (scanAfter !== undefined) groups.getOrInsert(scanAfter, []).push(survey);
  }
  return groups;
}

function checkAccepted(accept: MigrateOptions['accept'] = []): void {
  const isValid = (each: (typeof accept)[number]): boolean =>
    typeof each === 'string'
      ? PROBLEM_CODES.includes(each)
      : PROBLEM_CODES.includes(each?.code) && typeof each.template === 'string';
  if (!Array.isArray(accept) || !accept.every(isValid))
    throw invalidArgument(`accept: must be an array of codes (${PROBLEM_CODES.join(', ')}) or of { code, template }`);
}

function undefinedIfGone(error: unknown): undefined {
  if (error instanceof FlotillaError && (error.code === 'NOT_FOUND' || error.code === 'POSITION_REMOVED')) return;
  throw error;
}
