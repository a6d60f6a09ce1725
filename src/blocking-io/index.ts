/** Calls that hold one of libuv's threads while they wait for something outside the data disk: names and mounts. */

export { NameLookups, nameLookups, socketLookup } from './name-lookups.ts';
export { outsideFiles } from './outside-files.ts';
