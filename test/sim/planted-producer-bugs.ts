import { FlotillaError } from '../../src/base/index.ts';
import type { ProducerStamp } from '../../src/event/index.ts';
import type { Proposed } from '../../src/state-machines/index.ts';
import { admissionOf, coreOf, queueOf } from './internals.ts';
import type { Planted } from './planted-bug.ts';

/** Bugs in producer deduplication and in the outcomes reported to producers. */
export const PLANTED_PRODUCER_BUGS: Readonly<Record<string, Planted>> = {
  /** The batch that has the same sequence is only in the leader's log and may never be committed. */
  'a rejection is based on an uncommitted batch': {
    foundWith: 1,
    bug: {
      started(stream) {
        const admission = admissionOf(stream);
        const decide = admission.decide.bind(admission);
        const proposed = new Map<string, number>();
        admission.decide = (command, machine) => {
          const decision = decide(command, machine);
          if (command.kind !== 'events') return decision;
          const { stamp, body } = command;
          const place = `${stamp.producer} ${stamp.sequence}`;
          if (decision.kind === 'append') proposed.set(place, body.checksum);
          const there = proposed.get(place);
          if (decision.kind !== 'wait' || there === undefined || there === body.checksum) return decision;
          return {
            kind: 'refuse',
            error: new FlotillaError('SEQUENCE_REUSED', 'other events have this sequence'),
            isCertain: true,
          };
        };
      },
    },
  },
  /** The first attempt is only in the leader's log and may never be committed. */
  'a duplicate is acknowledged before its first attempt is committed': {
    foundWith: 2,
    bug: {
      started(stream) {
        const admission = admissionOf(stream);
        const [decide, appended] = [admission.decide.bind(admission), admission.appended.bind(admission)];
        const open = new Map<string, Proposed>();
        const nameOf = ({ producer, sequence }: ProducerStamp): string => `${producer} ${sequence}`;
        admission.appended = (command, place) => {
          appended(command, place);
          const { self: actor, term } = stream.group;
          if (command.kind === 'events') open.set(nameOf(command.stamp), { ...place, actor, term });
        };
        admission.decide = (command, machine) => {
          const decision = decide(command, machine);
          const place = command.kind === 'events' ? open.get(nameOf(command.stamp)) : undefined;
          return decision.kind === 'wait' && place !== undefined ? { kind: 'known', place } : decision;
        };
      },
    },
  },
  /** A new leader checks sequences against its producer table before it has applied its whole log. */
  'a new leader decides before its no-op is applied': {
    foundWith: 24,
    bug: {
      started(stream) {
        const queue = queueOf(stream);
        const { state } = stream.group;
        const next = queue.next.bind(queue);
        queue.next = () => {
          const real = state.appliedIndex;
          const { noopIndex = real } = coreOf(stream);
          if (real >= noopIndex) return next();
          state.appliedIndex = noopIndex;
          try {
            return next();
          } finally {
            state.appliedIndex = real;
          }
        };
      },
    },
  },
  /** In-flight batches are ignored, so a batch that is sent twice concurrently is stored twice. */
  'deduplication considers only committed batches': {
    foundWith: 1,
    bug: {
      started(stream) {
        admissionOf(stream).appended = () => undefined;
      },
    },
  },
};
