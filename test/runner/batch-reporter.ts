/** The `node:test` reporter of a test process. Sends results to run.ts as JSON lines on file descriptor 3. */
import { writeSync } from 'node:fs';
import { inspect } from 'node:util';

/** The name of the empty test that batch.ts registers before the tests of each file. */
export const FILE_MARKER = '(next file)';

export function send(message) {
  const bytes = Buffer.from(`${JSON.stringify(message)}\n`);
  for (let sent = 0; sent < bytes.length;) sent += writeSync(3, bytes, sent);
}

export default async function* report(events) {
  let index = -1;
  const path = [];
  for await (const { type, data } of events) {
    if (type === 'test:start') {
      path.splice(data.nesting, path.length, data.name);
      if (data.name === FILE_MARKER) index++;
    } else if (type === 'test:diagnostic') {
      // Diagnostics without a file are the totals of the process, and errors outside a test.
      if (data.file !== undefined) send({ type: 'note', index, text: data.message });
      else if (!/^\w+ [\d.]+$/.test(data.message)) yield `${data.message}\n`;
    } else if (type === 'test:fail' && !data.todo) {
      const { error } = data.details;
      const name = [...path.slice(0, data.nesting), data.name].join(' > ');
      if (error.failureType !== 'subtestsFailed') send({ type: 'fail', index, name, ...describe(error) });
    } else if (type === 'test:pass' && data.name !== FILE_MARKER && data.details.type !== 'suite') {
      send({ type: data.skip || data.todo ? 'skip' : 'pass', index });
    }
  }
}

function describe(error) {
  const cause = error.code === 'ERR_TEST_FAILURE' ? (error.cause ?? error.message) : error;
  return {
    message: String(cause?.message ?? cause),
    details: typeof cause === 'string' ? cause : inspect(cause, { depth: 4 }),
  };
}
