import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { present } from '../../src/base/index.ts';
import { nodeFiles } from '../../src/storage/disk/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { needsLinux } from '../support/needs.ts';
import { until } from '../support/until.ts';

test('inline reads return whole, separate buffers or nothing, also after eviction', needsLinux('GNU dd'), async (t) => {
  const path = join(await scratchDirectory(t), 'file');
  const content = randomBytes(1 << 20);
  await nodeFiles.writeFile(path, content);
  const file = present(await nodeFiles.openFile(path), 'the file is missing');
  t.after(() => file.close());
  execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0', 'status=none']);
  const positions = [500_001, 0, content.length - 9000];
  const read: Uint8Array[] = [];
  for (const position of positions) {
    const attempt = () => file.readInline?.(9000, position) ?? file.read(9000, position).then(() => undefined);
    read.push(await until('the pages are cached', attempt));
  }
  assert.deepEqual(
    read,
    positions.map((position) => content.subarray(position, position + 9000)),
  );
  assert.equal(file.readInline?.(9000, content.length - 8999), undefined);
});
