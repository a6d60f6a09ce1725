import { join } from 'node:path';
import { unlessDataLoss } from '../../src/storage/disk/index.ts';
import { nodeDisk } from '../../src/storage/index.ts';
import { readCheckpoint, readHeader } from '../../src/storage/segment/index.ts';
import { DEFAULT_GROUP } from '../../src/stream/index.ts';
import { until } from '../support/until.ts';
import { segmentNamed } from './node-folder.ts';

/** Waits until the checkpoint of the SEALED segment is valid. A start does not read it, so the scrub rebuilds it. */
export async function checkpointIsScrubbed(folder: string): Promise<void> {
  await until('the scrub has rebuilt the checkpoint', async () => {
    const name = segmentNamed(folder, 'SEALED');
    if (name === undefined) return true;
    const directory = join(folder, 'groups/1/segments', name);
    const header = await readHeader(nodeDisk, directory, DEFAULT_GROUP, Number(name));
    return header && (await unlessDataLoss(readCheckpoint(nodeDisk, { directory, before: header.before })));
  });
}
