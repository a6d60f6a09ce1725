import { VERSION_11 } from '../../base/index.ts';

/** An inclusive range of cluster versions, which cover both the peer protocol and the log format. */
export interface VersionRange {
  readonly lowest: number;
  readonly highest: number;
}

/**
 * The cluster versions that this build supports. Peers take the lower end of a hello's range for the active version, so
 * it must stay at 1. Older nodes are refused by their highest version instead.
 */
export const SUPPORTED_VERSIONS: VersionRange = { lowest: 1, highest: VERSION_11 };

/** Formats a range for the handshake, such as `1` or `1-2`. */
export function formatVersions({ lowest, highest }: VersionRange): string {
  return lowest === highest ? String(lowest) : `${lowest}-${highest}`;
}

/** Returns undefined if the text is not a valid range. */
export function parseVersions(text: string): VersionRange | undefined {
  const found = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(text);
  if (found === null) return undefined;
  const range = { lowest: Number(found[1]), highest: Number(found[2] ?? found[1]) };
  return range.lowest >= 1 && range.lowest <= range.highest ? range : undefined;
}
