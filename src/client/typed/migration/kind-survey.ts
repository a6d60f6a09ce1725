import { LIMITS } from '../../../base/index.ts';
import type { proto } from '../../../codecs/index.ts';
import { tagNameOf } from '../../../event/index.ts';
import { streamFlag } from '../../options/wrong-event.ts';
import type { Event } from '../../read/event.ts';
import type { EventKind } from '../event-kind.ts';
import { changesBetween, type Description, describe, type Standing, standingOf } from './definition-changes.ts';
import type { MigrationChange, MigrationProblem } from './migration-report.ts';
import { type Derived, derive, missingTags } from './stored-events.ts';

interface TagSurvey {
  readonly recorded: proto.DefinitionTag | undefined;
  /** Whether writers mark its absence, because their trial call returns the name. */
  readonly isKnown: boolean;
  /** The tag's values have changed, so its recorded progress is void. */
  isStale: boolean;
  /** The number of scanned events that lack it. */
  events: number;
  /** The last of those events. */
  last: string;
}

type Failure = Extract<Derived, { cause: string }>;

const REMEDIES = {
  INVALID_EVENTS: ['the definition cannot read', 'relax the schema, or raise version and add an upcast'],
  INVALID_TAGS: ['tags cannot be derived for', 'correct the tags function'],
} as const;

/** Failures are counted by id, because a sample and a scan can meet the same event. */
const COUNTED_FAILURES = 10_000;

/** Collects what a migration learns about one definition from the stored events. */
export class KindSurvey {
  readonly kind: EventKind;
  readonly recorded: proto.Definition | undefined;
  readonly description: Description;
  readonly standing: Standing;
  /** The number of scanned events that lack some tag. */
  untagged = 0;
  /** The consumers that would select some of those events by their added tags, but do not get them. */
  readonly skippedBy = new Set<string>();
  private readonly validatesAll: boolean;
  private readonly tags = new Map<string, TagSurvey>();
  private readonly failures = new Map<
    Failure['kind'],
    { readonly id: string; readonly cause: string; readonly ids: Set<string> }
  >();
  private readonly sampleIds = new Set<string>();
  /** Events that revealed a tag name. A release completes only the tags that it has been seen to derive. */
  private readonly revealingIds: string[] = [];
  private readonly invalidIds = new Set<string>();
  private newestId = '';
  private hasNewerEvents = false;
  private isUnstable = false;

  constructor(kind: EventKind, recorded: proto.Definition | undefined, validatesAll: boolean) {
    this.kind = kind;
    this.recorded = recorded;
    this.validatesAll = validatesAll;
    this.description = describe(kind);
    this.standing = standingOf(this.description, recorded);
    for (const name of kind.knownTags) this.tagNamed(name);
  }

  /** The id after which every event must be read, or undefined if a sample is enough. */
  get scanAfter(): string | undefined {
    if (this.validatesAll) return '';
    if (!this.kind.hasTags) return undefined;
    // An upcast that no migration has run may give a tag another value.
    if (this.mayForgetInvalid || this.kind.versions.current > (this.recorded?.version ?? 0)) return '';
    const [earliest] = [...this.tags.values()].map(completeThrough).sort();
    return earliest ?? (this.standing === 'new' ? '' : this.recorded?.checkedThrough);
  }

  /**
   * A full list of invalid events may stand for more. Once some of those listed are gone or valid, the others must be
   * found again, because an erasure takes an empty list as proof that every event has its tags.
   */
  private get mayForgetInvalid(): boolean {
    const isFull = this.recorded?.invalidIds.length === LIMITS.definitionSamples;
    return isFull && this.invalidIds.size < LIMITS.definitionSamples;
  }

  /** Whether the definition is the recorded one. If that has tags, 0.8.0 gave it another fingerprint. */
  private get isRecorded(): boolean {
    if (this.standing !== 'new') return this.standing === 'current';
    const hasSameTags = this.tags.values().every(({ recorded, isStale }) => recorded !== undefined && !isStale);
    return hasSameTags && changesBetween(this.recorded, this.description).length === 0;
  }

  get hasFailures(): boolean {
    return this.failures.size > 0;
  }

  sample(event: Event): void {
    const derived = this.inspect(event);
    if (derived.kind !== 'valid') return;
    if (derived.missing.length > 0 && derived.missing.join() !== missingTags(this.kind, event).join()) {
      this.isUnstable = true;
      this.fail(event, { kind: 'INVALID_TAGS', cause: 'each call derives different tags' });
    }
    const { id } = event;
    if (id > this.newestId) this.newestId = id;
    if (this.sampleIds.size < LIMITS.definitionSamples) this.sampleIds.add(id);
  }

  beginScan(): void {
    this.untagged = 0;
    for (const tag of this.tags.values()) tag.events = 0;
  }

  /** Returns the tags that the event needs. */
  scan(event: Event): readonly string[] {
    const derived = this.inspect(event);
    if (derived.kind !== 'valid' || derived.missing.length === 0 || this.isUnstable) return [];
    this.untagged++;
    for (const name of new Set(derived.missing.map(tagNameOf))) {
      const tag = this.tags.get(name);
      if (tag === undefined) continue;
      tag.events++;
      tag.last = event.id;
    }
    return derived.missing;
  }

  /** Whether nodes stop the selections by these tags at the event, so that a consumer that is before it gets it. */
  isAwaited(event: Event, missing: readonly string[]): boolean {
    return missing.map(tagNameOf).every((name) => {
      const tag = this.tags.get(name)?.recorded;
      if (tag === undefined || tag.removed || event.id <= tag.completeThrough) return false;
      return this.kind.mayLack(event, name, tag.version || 1);
    });
  }

  tagsToAdd(event: Event): readonly string[] {
    const derived = this.derive(event);
    return derived.kind === 'valid' ? derived.missing : [];
  }

  changes(): MigrationChange[] {
    const { template } = this.description;
    const isNew = this.standing === 'new';
    const changes = isNew ? changesBetween(this.recorded, this.description) : [];
    for (const [tag, { recorded, events }] of this.tags) {
      const isAdded = recorded === undefined || (isNew && recorded.removed);
      // Report a tag name that no event lacks only if the definition has changed.
      if (events === 0 && !(isAdded && isNew && this.recorded !== undefined)) continue;
      const isOrderKey = events > 0 && this.description.orderBy === `${tag}:`;
      const message =
        `${template}: the ${isAdded ? 'new ' : ''}tag "${tag}" is added to ${counted(events)}` +
        (isOrderKey ? ', but consumer groups order only new events by it' : '');
      changes.push({ code: isAdded ? 'TAG_ADDED' : 'TAG_MISSING', template, tag, events, message });
    }
    for (const { name: tag, removed } of this.recorded?.tags ?? []) {
      if (!isNew || removed || this.tags.has(tag)) continue;
      const message = `${template}: the tag "${tag}" is no longer derived; stored events keep it`;
      changes.push({ code: 'TAG_REMOVED', template, tag, message });
    }
    return changes;
  }

  problems(stream: string): MigrationProblem[] {
    const { template } = this.description;
    const failures = [...this.failures].map(([code, { id, cause, ids }]): MigrationProblem => {
      const [what, remedy] = REMEDIES[code];
      const erase = `if the event is wrong, run "flotilla erase ${streamFlag(stream)} --id ${id}"`;
      let advice: string = remedy;
      // A fingerprint omits the code of functions, so a sample that was valid shows that one of them has changed.
      if (this.isRecorded && !this.isUnstable && !this.recorded?.sampleIds.includes(id))
        advice =
          `the definition is the recorded one, so ${erase}, or keep it with one call of ` +
          `migrate({ accept: ['${code}'] }), which the stream remembers; if a function in it has changed, ${remedy}`;
      else if (!this.isUnstable && (this.recorded?.invalidIds.includes(id) ?? true)) advice = `${remedy}; or, ${erase}`;
      const message = `${template}: ${what} at least ${counted(ids.size)}, such as ${id} (${cause}); ${advice}`;
      return { code, template, events: ids.size, message };
    });
    if (this.skippedBy.size === 0) return failures;
    const message =
      `${template}: the events that get a tag would not reach ${[...this.skippedBy].join(', ')}, which may ` +
      'have passed them already; after the migration, rebuild a projection, or reset a consumer group';
    return [...failures, { code: 'TAG_IN_USE', template, message }];
  }

  /** The definition to record once the events up to `taggedThrough` have their tags. */
  toRecord(endId: string, taggedThrough: string): proto.Definition {
    const through = this.untagged === 0 ? endId : taggedThrough;
    const tags = [...this.tags].map(([name, tag]) => {
      const { recorded, isKnown, isStale } = tag;
      const before = completeThrough(tag);
      return {
        name,
        // Do not advance past events of a newer version, because only a newer release can check their tags.
        completeThrough: this.hasNewerEvents || this.isUnstable || through < before ? before : through,
        pending: through < endId && (recorded?.pending ?? this.recorded !== undefined),
        removed: false,
        addedThrough: tag.last,
        derivation: isKnown ? 'known' : '',
        version: this.kind.tagsVersion > 1 ? this.kind.tagsVersion : 0,
        revision: (recorded?.revision ?? 0) + Number(isStale),
      };
    });
    const ranked = [...this.revealingIds, this.newestId, ...this.sampleIds];
    const wanted = [...new Set(ranked)].filter((id) => id !== '');
    const sampleIds = wanted.slice(0, LIMITS.definitionSamples).sort();
    return { ...this.description, tags, checkedThrough: endId, sampleIds, invalidIds: [...this.invalidIds].sort() };
  }

  private derive(event: Event): Derived {
    const derived = derive(this.kind, event);
    if (derived.kind !== 'valid' || derived.missing.length + event.tags.length <= LIMITS.tags) return derived;
    return { kind: 'INVALID_TAGS', cause: `it would have more than ${LIMITS.tags} tags` };
  }

  private inspect(event: Event): Derived {
    const derived = this.derive(event);
    if (derived.kind === 'newer') this.hasNewerEvents = true;
    else if (derived.kind !== 'valid') this.fail(event, derived);
    else {
      const known = this.tags.size;
      for (const name of derived.names) this.tagNamed(name);
      if (this.tags.size > known) this.revealingIds.push(event.id);
      for (const each of derived.missing) {
        const tag = this.tags.get(tagNameOf(each));
        if (tag !== undefined && completeThrough(tag) !== '' && event.id <= completeThrough(tag)) tag.isStale = true;
      }
    }
    return derived;
  }

  private fail({ id }: Event, { kind, cause }: Failure): void {
    if (this.invalidIds.size < LIMITS.definitionSamples) this.invalidIds.add(id);
    const { checkedThrough = '', sampleIds = [] } = this.recorded ?? {};
    // An earlier migration has accepted this definition. If an event that was valid then fails, a function has changed.
    const isSettled = this.isRecorded && id <= checkedThrough && !sampleIds.includes(id);
    if (isSettled && !this.validatesAll && (!this.hasFailures || this.recorded?.invalidIds.includes(id))) return;
    const { ids } = this.failures.getOrInsert(kind, { id, cause, ids: new Set() });
    if (ids.size < COUNTED_FAILURES) ids.add(id);
  }

  private tagNamed(name: string): void {
    if (this.tags.has(name) || this.tags.size === LIMITS.definitionTags || !/^[^:]+$/.test(name)) return;
    const recorded = this.recorded?.tags.find((tag) => tag.name === name);
    const isKnown = this.kind.knownTags.includes(name);
    const isStale =
      recorded !== undefined &&
      ((recorded.derivation !== '') !== isKnown || (recorded.version || 1) < this.kind.tagsVersion);
    this.tags.set(name, { recorded, isKnown, isStale, events: 0, last: '' });
  }
}

function completeThrough({ recorded, isStale }: TagSurvey): string {
  return isStale ? '' : (recorded?.completeThrough ?? '');
}

function counted(events: number): string {
  return `${events} stored ${events === 1 ? 'event' : 'events'}`;
}
