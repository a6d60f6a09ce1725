import { invalidArgument } from '../base/index.js';
import type { Cluster } from '../cluster/index.js';
import { BASELINE } from '../operations/index.js';
import { securedMarkerPath } from '../storage/index.js';
import type { NodeParts } from './node-parts.js';

const EXPOSURE = 'without a cluster key, every caller has full access and nothing is encrypted';

/**
 * Keeps a secured directory from being served without its cluster key by accident. A node with a key leaves an empty
 * marker file. A restored directory or one of an older release has none, and only its accounts suggest that it was
 * secured. They cause a warning, because an unsecured cluster can have accounts too.
 */
export class UnsecuredStartGuard {
  /** Settles when no write is in flight. */
  settled: Promise<void> = Promise.resolve();
  private readonly parts: NodeParts;
  private readonly markerPath: string;
  private pending: 'nothing' | 'marker' | 'account-check' = 'nothing';

  constructor(parts: NodeParts) {
    this.parts = parts;
    this.markerPath = securedMarkerPath(parts.directory.path);
  }

  /** Must run before any port is bound. Throws INVALID_ARGUMENT if the node must not start. */
  async check(): Promise<void> {
    const { config, directory, environment, security } = this.parts;
    const isMarked = (await directory.disk.readFile(this.markerPath)) !== undefined;
    if (security !== undefined) {
      if (!isMarked) this.pending = 'marker';
      return;
    }
    // Without a port, the only caller is the embedding program, which has full access anyway.
    if (!environment.bindsPort && config.httpPort === undefined) return;
    if (!isMarked) {
      if (!config.insecure && directory.identity.clusterId !== undefined) this.pending = 'account-check';
      return;
    }
    const problem = `${directory.path} belongs to a secured cluster; ${EXPOSURE}`;
    if (!config.insecure)
      throw invalidArgument(`${problem}. Add --cluster-key FILE, or add --insecure to run unsecured on purpose`);
    this.warn(`${problem}. To stay unsecured permanently, delete ${this.markerPath}`);
  }

  /** Writes the marker once no older release, which would ignore it, can open the directory. */
  mark(cluster: Cluster): void {
    if (this.pending !== 'marker' || !cluster.has(BASELINE)) return;
    this.pending = 'nothing';
    const { directory, logging } = this.parts;
    this.settled = directory.disk
      .writeFile(this.markerPath, new Uint8Array(0))
      .then(() => directory.disk.syncDirectory(directory.path))
      .catch((error: unknown) =>
        logging.logger('node').warn({ error }, 'failed to mark the directory as secured; the next start tries again'),
      );
  }

  /** Warns once if the cluster has accounts that this node does not enforce. */
  checkAccounts({ state }: Cluster): void {
    if (this.pending !== 'account-check' || state.apiKeys.length + state.users.length === 0) return;
    this.pending = 'nothing';
    this.warn(
      `this cluster has API keys or users, but the node runs unsecured; ${EXPOSURE}. ` +
        'Add --cluster-key FILE, or add --insecure if this is intended',
    );
  }

  private warn(message: string): void {
    this.parts.logging.logger('node').warn({ unsecured: true }, message);
    this.parts.environment.warn?.('FLOTILLA_UNSECURED_STORE', message);
  }
}
