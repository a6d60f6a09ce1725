import { type Feature, versionHas } from './features.js';

/** The highest cluster version that a node or a client knows to be active. It never decreases. */
export class ActiveVersion {
  private version: number;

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

  protected raiseTo(version: number): void {
    this.version = Math.max(this.version, version);
  }
}
