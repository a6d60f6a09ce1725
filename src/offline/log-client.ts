import type { FlotillaClient } from '../client/index.ts';

/** A `FlotillaClient`, plain or typed. */
export interface LogClient extends Pick<FlotillaClient, 'streams'> {
  /** @internal */
  readonly readLog: FlotillaClient['readLog'];
  /** @internal */
  readonly readCatalogue: FlotillaClient['readCatalogue'];
  /** @internal */
  readonly streamNamed: FlotillaClient['streamNamed'];
  /** @internal */
  readonly restoreLog: FlotillaClient['restoreLog'];
}
