const DAY_MS = 86_400_000;
const CACHED_DAYS = 20_000;

/** Parses an offset such as `+01`, `-0330` or `+00:53:28`. */
export function offsetMsOf(text: string): number | undefined {
  const [, sign, hours, minutes = 0, seconds = 0] = /^([+-])([01]?\d)(?::?([0-5]\d))?(?::([0-5]\d))?$/.exec(text) ?? [];
  if (sign === undefined) return undefined;
  return (sign === '-' ? -1000 : 1000) * (3600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
}

/** A formatter is slow to create. The keys are valid names in lower case, of which there are about 600. */
const FORMATTERS = new Map<string, Intl.DateTimeFormat>();

function formatterOf(name: string): Intl.DateTimeFormat {
  const problem = `${JSON.stringify(name)} is not a time zone such as UTC or Europe/Berlin`;
  // Only some Node.js versions accept offsets. Abbreviations mislead: BST is Bangladesh, and EST has no summer time.
  if (!/^(?:[a-z].{3,}|gmt)$/i.test(name)) throw new Error(problem);
  const timeZone = name.toLowerCase();
  try {
    return FORMATTERS.getOrInsertComputed(
      timeZone,
      () => new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' }),
    );
  } catch (cause) {
    throw new Error(problem, { cause });
  }
}

/** Converts local times of an IANA time zone. It uses Intl, because conda-forge builds Node.js 26 without Temporal. */
export class TimeZone {
  readonly name: string;
  /** Undefined for UTC, which does not need the time zone data to be loaded. */
  private readonly format: Intl.DateTimeFormat | undefined;
  /** Asking Intl for every row would take longer than the rest of an import. */
  private readonly offsetsByDay = new Map<number, readonly [number, number]>();

  /** Throws unless this process knows the time zone. */
  constructor(name: string) {
    this.name = name;
    this.format = name.toLowerCase() === 'utc' ? undefined : formatterOf(name);
  }

  /** The instants at which clocks show a time, which is given as if it were UTC. A clock change makes it 0 or 2. */
  instantsOf(localMs: number): number[] {
    const day = Math.floor(localMs / DAY_MS);
    let offsets = this.offsetsByDay.get(day);
    if (offsets === undefined) {
      if (this.offsetsByDay.size === CACHED_DAYS) this.offsetsByDay.clear();
      offsets = [this.offsetAt((day - 1) * DAY_MS), this.offsetAt((day + 2) * DAY_MS)];
      this.offsetsByDay.set(day, offsets);
    }
    if (offsets[0] === offsets[1]) return [localMs - offsets[0]];
    return offsets.filter((offset) => this.offsetAt(localMs - offset) === offset).map((offset) => localMs - offset);
  }

  /** The milliseconds by which local time is ahead of UTC at an instant. */
  offsetAt(timeMs: number): number {
    if (this.format === undefined) return 0;
    return offsetMsOf(this.format.format(timeMs).replace(/.*GMT/, '').replace('−', '-')) ?? 0;
  }
}
