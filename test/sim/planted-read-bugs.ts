import { logIndex } from '../../src/base/index.ts';
import type { Planted } from './planted-bug.ts';

/** Bugs in searching the log for events that match a glob. */
export const PLANTED_READ_BUGS: Readonly<Record<string, Planted>> = {
  'the index is used for records that it does not cover yet': {
    foundWith: 1,
    bug: {
      started({ index }) {
        const query = index.query.bind(index);
        index.query = (through, run) =>
          query(0, (view) => run(Object.create(view, { tail: { value: { ...view.tail, index: through } } })));
      },
    },
  },
  /** Only the reader's own progress assertion can detect this bug. */
  'a search moves backwards': {
    foundWith: 10,
    bug: {
      started(stream) {
        const start = stream.search.bind(stream);
        stream.search = (...args) => {
          const search = start(...args);
          const next = search.next.bind(search);
          search.next = async (from, to) =>
            from > stream.state.appliedIndex
              ? { kind: 'records', records: [], through: logIndex(from - 1) }
              : await next(from, to);
          return search;
        };
      },
    },
  },
};
