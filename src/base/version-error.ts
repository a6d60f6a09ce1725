import { FlotillaError } from './errors.ts';

/** Stands for the active cluster version on a node that has yet to learn it. */
export const UNKNOWN_VERSION = 0;

/** Returns the error for a feature whose cluster version is not known to be active. */
export function versionError(
  { name, version }: { readonly name: string; readonly version: number },
  active: number,
): FlotillaError {
  const requirement = `${name} requires cluster version ${version}`;
  return active === UNKNOWN_VERSION
    ? new FlotillaError('NOT_READY', `${requirement}, which this node has not seen activated yet; try again`)
    : new FlotillaError(
        'UPGRADE_NEEDED',
        `${requirement}, but version ${active} is active; upgrade and start every member`,
      );
}
