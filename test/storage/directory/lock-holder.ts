/** Holds the lock on a node's directory until it is killed. Started by node-directory.test.ts. */
import { actorId } from '../../../src/base/index.ts';
import { openNodeDirectory } from '../../../src/storage/index.ts';

const [dataDir = ''] = process.argv.slice(2);
await openNodeDirectory({ dataDir, actor: actorId(1), hasPeers: false });
process.stdout.write('open\n');
setInterval(() => undefined, 60_000);
