import { FlotillaError, type LogIndex, logIndex } from '../../base/index.ts';
import { compileNamespaces, type DerivedTag, type LastEvent, type NamespaceFilter } from '../../event/index.ts';
import type { Decision } from '../state-machine.ts';
import type { AppendCommand, Guard } from './commands.ts';
import { UnplacedEvents } from './recent-events.ts';

/** Every appended event is tested for each watch. Forgetting one only causes a client to check again. */
const WATCHES = { count: 256, unusedEvents: 65_536 };

/** Follows the events of one template that have no tag of one name. */
interface Watch {
  readonly test: TagTest;
  /** No later event lacks the tag. */
  counter: number;
  /** The record of that event, or 0 if the watch began there. */
  index: number;
  /** The value of `counter` before that record. */
  earlierCounter: number;
  /** The events that were appended since a condition asked for it. */
  unusedEvents: number;
}

/** Shared, because a client only checks and retries. */
const UNCHECKED: Decision = {
  kind: 'refuse',
  error: new FlotillaError('CONDITION_FAILED', 'newer events may lack a tag of a condition; nothing was appended', {
    reason: 'UNTAGGED_EVENTS',
  }),
  isCertain: true,
};

/**
 * Enforces `derivedTags` on the leader, without a lookup. It knows only the events since a tag was first asked for, and
 * refuses if it cannot tell.
 */
export class UntaggedAdmission {
  private readonly watches = new Map<string, Watch>();
  /** The last event that was appended in this term. */
  private lastCounter = 0;

  /** Returns undefined if the client has checked every event that lacks one of its tags. */
  decide({ conditions }: Guard, appliedCounter: number, appliedIndex: LogIndex): Decision | undefined {
    this.lastCounter = Math.max(this.lastCounter, appliedCounter);
    let decision: Decision | undefined;
    for (const { terms } of conditions)
      for (const tag of terms.derivedTags ?? []) {
        const { counter, index, earlierCounter } = this.watchOf(tag, terms.within);
        if (counter <= tag.checkedCounter || decision === UNCHECKED) continue;
        // The client sees only applied events. Waiting for more than one would let a steady writer defer it forever.
        const waits = index > appliedIndex && earlierCounter <= tag.checkedCounter;
        decision = waits ? { kind: 'wait', index: logIndex(index) } : UNCHECKED;
      }
    return decision;
  }

  appended({ lastEvents, body }: AppendCommand, index: LogIndex, baseCounter: number): void {
    if (body.count === 0) return;
    this.lastCounter = baseCounter + body.count - 1;
    if (this.watches.size === 0) return;
    // The events of a large batch are not listed.
    const events = lastEvents instanceof UnplacedEvents ? undefined : lastEvents;
    for (const [key, watch] of this.watches) {
      watch.unusedEvents += body.count;
      if (watch.unusedEvents > WATCHES.unusedEvents) this.watches.delete(key);
      else if (events?.some((event) => lacksTag(watch.test, event)) ?? true)
        Object.assign(watch, { counter: this.lastCounter, index, earlierCounter: watch.counter });
    }
  }

  private watchOf(tag: DerivedTag, within: readonly string[] = []): Watch {
    const { watches, lastCounter: counter } = this;
    const key = `${tag.template}\0${within.length}\0${within.join('\0')}\0${tag.name}`;
    let watch = watches.get(key);
    if (watch === undefined) {
      if (watches.size === WATCHES.count) watches.delete(watches.keys().next().value ?? '');
      watch = { test: testOf(tag, within), counter, index: 0, earlierCounter: counter, unusedEvents: 0 };
      watches.set(key, watch);
    }
    watch.unusedEvents = 0;
    return watch;
  }
}

interface TagTest {
  readonly prefix: string;
  /** The literal ends of the template, which rule out most namespaces cheaply. */
  readonly start: string;
  readonly end: string;
  readonly filters: readonly NamespaceFilter[];
}

function testOf({ name, template }: DerivedTag, within: readonly string[]): TagTest {
  const literals = template.split('*');
  const filters = [compileNamespaces({ templates: [template] })];
  if (within.length > 0) filters.push(compileNamespaces({ globs: within }));
  return { prefix: `${name}:`, start: literals[0] ?? '', end: literals.at(-1) ?? '', filters };
}

function lacksTag({ prefix, start, end, filters }: TagTest, { namespace, tags }: LastEvent): boolean {
  return (
    namespace.endsWith(end) &&
    namespace.startsWith(start) &&
    !tags?.some((tag) => tag.startsWith(prefix)) &&
    filters.every((filter) => filter.matches(namespace))
  );
}
