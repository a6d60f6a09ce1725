import type { Definition } from '../../src/state-machines/stream/index.ts';

export function definitionWith(fields: Partial<Definition>): Definition {
  return {
    template: '/users/{id}/registered',
    version: 1,
    compatibleSince: 1,
    type: '',
    orderBy: '',
    tags: [],
    schemaHash: '',
    fingerprints: [`release ${fields.version ?? 1}`],
    checkedThrough: '',
    sampleIds: [],
    invalidIds: [],
    ...fields,
  };
}
