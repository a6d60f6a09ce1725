import { join } from 'node:path';
import { test } from 'node:test';
import { ROOT } from '../support/processes/command-process.ts';
import { checkExamples } from './manual-examples.ts';

test('the examples of the manual compile, and misspelled names do not', () =>
  checkExamples({ flotilla: [join(ROOT, 'src/node/index.ts')], 'flotilla/*': [join(ROOT, 'src/*/index.ts')] }));
