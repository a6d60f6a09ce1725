import { FlotillaError, type LogIndex, logIndex } from '../../src/base/index.ts';
import { batchesOf, eventsOf } from '../../src/codecs/index.ts';
import { formatEventId } from '../../src/event/index.ts';
import type { Guard } from '../../src/state-machines/stream/index.ts';
import type { Stream } from '../../src/stream/index.ts';
import { admissionOf, partsOf } from './internals.ts';
import type { Planted } from './planted-bug.ts';

/** Bugs in checking append conditions against the log. */
export const PLANTED_CONDITION_BUGS: Readonly<Record<string, Planted>> = {
  /** The violating event is only in the leader's log and may never be committed. */
  'an append is rejected because of an uncommitted event': {
    foundWith: 5,
    bug: {
      concernsClients: true,
      started(stream) {
        const admission = admissionOf(stream);
        const decide = admission.decide.bind(admission);
        admission.decide = (command, machine) => {
          const decision = decide(command, machine);
          if (command.kind !== 'events' || command.guard === undefined || decision.kind !== 'wait') return decision;
          const error = new FlotillaError('CONDITION_FAILED', breakingText(stream, decision.index, command.guard));
          return { kind: 'refuse', error, isCertain: true };
        };
      },
    },
  },
  /** Two conflicting appends that arrive together both succeed. */
  'conditions are checked only against applied records': {
    foundWith: 5,
    bug: {
      concernsClients: true,
      started(stream) {
        const admission = admissionOf(stream);
        const decide = admission.decide.bind(admission);
        admission.decide = (command, machine) => {
          const decision = decide(command, machine);
          const isGuarded = command.kind === 'events' && command.guard !== undefined;
          return isGuarded && decision.kind === 'wait' ? { kind: 'append' } : decision;
        };
      },
    },
  },
  'a condition ignores the tags of unapplied events': {
    foundWith: 2,
    bug: {
      concernsTags: true,
      started(stream) {
        const lookup = stream['appender']['conditions'];
        const lastEvents = lookup.lastEventsSync.bind(lookup);
        lookup.lastEventsSync = (body) => lastEvents(body)?.map((event) => ({ ...event, tags: undefined }));
      },
    },
  },
  'a load requires only the first tag of an item': {
    foundWith: 2,
    bug: {
      concernsTags: true,
      started(stream) {
        const load = stream.load.bind(stream);
        stream.load = ({ namespaces, items }, options) =>
          load({ namespaces, items: items?.map((item) => ({ ...item, tags: item.tags.slice(0, 1) })) }, options);
      },
    },
  },
  'a condition skips the newest applied records': {
    foundWith: 12,
    bug: {
      concernsClients: true,
      started(stream) {
        const lookup = stream['appender']['conditions'];
        const search = lookup['newestConflict'].bind(lookup);
        lookup['newestConflict'] = (condition, seen, through, waiter) =>
          search(condition, seen, logIndex(Math.max(0, through - 8)), waiter);
      },
    },
  },
  'a condition skips the older records': {
    foundWith: 12,
    bug: {
      concernsClients: true,
      started(stream) {
        const lookup = stream['appender']['conditions'];
        const search = lookup['newestConflict'].bind(lookup);
        lookup['newestConflict'] = (condition, seen, through, waiter) =>
          search(condition, Math.max(seen, through - 8), through, waiter);
      },
    },
  },
};

/** Builds the error message that names the violating event in the leader's log. */
function breakingText(stream: Stream, index: LogIndex, { conditions }: Guard): string {
  const [record] = partsOf(stream).log.hot(index, index, 1) ?? [];
  const events = record === undefined ? [] : batchesOf(record).flatMap((batch) => eventsOf(batch));
  const event = events.find(({ namespace }) => conditions.some(({ namespaces }) => namespaces.matches(namespace)));
  return event === undefined ? 'no event' : `event ${formatEventId(event.id)} in ${event.namespace}`;
}
