import { type Feature, versionHas } from './features.ts';

/** The highest cluster version that a node or a client knows to be active. It never decreases. */
export class ActiveVersion {
  private version: number;
  private waiting: { readonly feature: Feature; readonly listener: () => void }[] = [];

  constructor(version: number) {
    this.version = version;
  }

  get current(): number {
    return this.version;
  }

  /** Whether every member is known to support a feature. Once true, it stays true. */
  has(feature: Feature): boolean {
    return versionHas(this.version, feature);
  }

  /** Calls `listener` once, as soon as the feature is active. */
  whenActive(feature: Feature, listener: () => void): void {
    if (this.has(feature)) listener();
    else this.waiting.push({ feature, listener });
  }

  protected raiseTo(version: number): void {
    if (version <= this.version) return;
    this.version = version;
    const { waiting } = this;
    this.waiting = [];
    for (const { feature, listener } of waiting) this.whenActive(feature, listener);
  }
}
