import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { Cluster } from '../processes/cluster.ts';
import type { ClusterNode } from '../processes/cluster-node.ts';

const SOURCE = fileURLToPath(new URL('./held-io.c', import.meta.url));

const CALLS = ['sync', 'write', 'log', 'mount', 'delete'] as const;

/** Makes the disks, backup mounts and name lookups of node processes hang. Needs Linux and a C compiler. */
export class HeldIo {
  /** The backup directory, in which the calls `mount` and `delete` can be held. */
  readonly backupUrl: string;
  private readonly folder: string;

  /** Must be called before the nodes start. */
  constructor({ dataDir, nodes }: Cluster) {
    this.folder = dirname(dataDir);
    const mount = join(this.folder, 'mount');
    this.backupUrl = pathToFileURL(mount).href;
    const library = join(this.folder, 'held-io.so');
    execFileSync('cc', ['-shared', '-fPIC', '-o', library, SOURCE, '-ldl']);
    for (const node of nodes) {
      mkdirSync(this.markersOf(node));
      // With io_uring, libuv would bypass the C library.
      const preload = { LD_PRELOAD: library, UV_USE_IO_URING: '0' };
      node.environment = {
        ...node.environment,
        ...preload,
        HELD_IO_ROOT: dataDir,
        HELD_IO_MOUNT: mount,
        HELD_IO_MARKERS: this.markersOf(node),
      };
    }
  }

  hold(node: ClusterNode, calls: (typeof CALLS)[number]): void {
    writeFileSync(join(this.markersOf(node), calls), '');
  }

  slowDown(node: ClusterNode, syncMs: number): void {
    writeFileSync(join(this.markersOf(node), 'slow'), Buffer.alloc(syncMs));
  }

  release(node: ClusterNode): void {
    for (const marker of [...CALLS, 'slow']) rmSync(join(this.markersOf(node), marker), { force: true });
  }

  private markersOf({ actor }: ClusterNode): string {
    return join(this.folder, `held-io-${actor}`);
  }
}
