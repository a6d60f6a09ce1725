import { LIMITS } from '../base/index.ts';
import { instanceOf } from '../codecs/index.ts';
import { type KeyPins, UNPINNED } from '../state-machines/cluster/index.ts';

export interface MigratedKeysOptions {
  readonly pins: KeyPins;
  /**
   * Pins that are kept although the cluster state does not list them: this node's own key, and the keys of members that
   * release 0.1.0a removed.
   */
  readonly local?: KeyPins;
  /** This node's instance id, if it was migrated. See {@link MigratedKeys.isBootstrapping}. */
  readonly self?: string | undefined;
  readonly onChange?: (pins: KeyPins) => void;
}

/**
 * The keys of members that were created by release 0.1.0a. Their instance ids are random instead of key fingerprints,
 * so the first key that such a member presents is pinned (trust on first use). The leader of group 0 replicates its
 * pins, and the replicated pins take precedence over local ones.
 */
export class MigratedKeys {
  private readonly options: MigratedKeysOptions;
  private known: Map<string, string>;
  private bootstrapping: boolean;

  constructor(options: MigratedKeysOptions) {
    this.options = options;
    this.known = new Map(Object.entries({ ...options.pins, ...options.local }));
    this.bootstrapping = options.self !== undefined;
  }

  /**
   * Whether this node was migrated and has not caught up to the record that pins its own key. It may have missed
   * members whose vouchers do not exist or cannot be checked yet. Like 0.1.0a, it admits any caller that knows the
   * cluster id.
   */
  get isBootstrapping(): boolean {
    return this.bootstrapping;
  }

  get pins(): KeyPins {
    return Object.fromEntries(this.known);
  }

  /** The fingerprint of the key with which a member signs. */
  fingerprintOf(instance: string): string {
    return this.known.get(instance) || instance;
  }

  /** Whether a key belongs to a migrated member. Verify the signature first, because this may pin the key. */
  accept(instance: string, publicKey: Uint8Array): boolean {
    const pinned = this.known.get(instance);
    const fingerprint = instanceOf(publicKey);
    const isNewMember = pinned === undefined && this.bootstrapping && this.known.size < LIMITS.peerAddresses;
    if (pinned !== UNPINNED && !isNewMember) return pinned === fingerprint;
    this.known.set(instance, fingerprint);
    this.options.onChange?.(this.pins);
    return true;
  }

  /** Adopts the pins in the cluster state, which lists every migrated member. */
  follow(replicated: KeyPins): void {
    const { local, self = '' } = this.options;
    const listed = Object.entries({ ...local, ...replicated });
    this.known = new Map(listed.map(([instance, pin]) => [instance, pin || this.known.get(instance) || UNPINNED]));
    this.bootstrapping &&= replicated[self] === UNPINNED;
    this.options.onChange?.(this.pins);
  }
}
