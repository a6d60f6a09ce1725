import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Cluster } from '../processes/cluster.js';
import type { ClusterNode } from '../processes/cluster-node.js';

const SOURCE = fileURLToPath(new URL('./held-io.c', import.meta.url));

/** Makes the disks of node processes hang inside system calls. Needs Linux and a C compiler. */
export class HeldIo {
  private readonly folder: string;

  /** Must be called before the nodes start. */
  constructor({ dataDir, nodes }: Cluster) {
    this.folder = dirname(dataDir);
    const library = join(this.folder, 'held-io.so');
    execFileSync('cc', ['-shared', '-fPIC', '-o', library, SOURCE]);
    for (const node of nodes) {
      mkdirSync(this.markersOf(node));
      // With io_uring, libuv would bypass the C library.
      const preload = { LD_PRELOAD: library, UV_USE_IO_URING: '0' };
      node.environment = {
        ...node.environment,
        ...preload,
        HELD_IO_ROOT: dataDir,
        HELD_IO_MARKERS: this.markersOf(node),
      };
    }
  }

  hold(node: ClusterNode, calls: 'sync' | 'write' | 'log'): void {
    writeFileSync(join(this.markersOf(node), calls), '');
  }

  slowDown(node: ClusterNode, syncMs: number): void {
    writeFileSync(join(this.markersOf(node), 'slow'), Buffer.alloc(syncMs));
  }

  release(node: ClusterNode): void {
    for (const marker of ['sync', 'write', 'log', 'slow']) rmSync(join(this.markersOf(node), marker), { force: true });
  }

  private markersOf({ actor }: ClusterNode): string {
    return join(this.folder, `held-io-${actor}`);
  }
}
