import type { Cluster } from '../cluster/index.ts';
import { BASELINE } from '../operations/index.ts';
import { securedMarkerPath } from '../storage/index.ts';
import type { NodeParts } from './node-parts.ts';

/** Marks the directory of a node with a cluster key, so that `checkStart` refuses to serve it without one. */
export class SecuredMarker {
  /** Settles when no write is in flight. */
  settled: Promise<void> = Promise.resolve();
  private readonly parts: NodeParts;
  private isPending: boolean;

  constructor(parts: NodeParts) {
    this.parts = parts;
    this.isPending = parts.security !== undefined;
  }

  /** Writes the marker once no older release, which would ignore it, can open the directory. */
  mark(cluster: Cluster): void {
    if (!this.isPending || !cluster.has(BASELINE)) return;
    this.isPending = false;
    const logger = this.parts.logging.logger('node');
    this.settled = this.write().catch((error: unknown) =>
      logger.warn({ error }, 'failed to mark the directory as secured; the next start tries again'),
    );
  }

  private async write(): Promise<void> {
    const { disk, path } = this.parts.directory;
    if ((await disk.readFile(securedMarkerPath(path))) !== undefined) return;
    await disk.writeFile(securedMarkerPath(path), new Uint8Array(0));
    await disk.syncDirectory(path);
  }
}
