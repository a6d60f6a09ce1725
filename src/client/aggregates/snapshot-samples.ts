import { VERSION_KEY } from '../../event/index.ts';
import type { EventForm } from '../produce/event-form.ts';
import type { Event } from '../read/event.ts';

/** An event as it is stored, and a checksum of the data that `evolve` got for it. */
export type Sample = [namespace: string, data: Uint8Array, contentType: string, version: string, checksum: number];

type Sampler = NonNullable<EventForm<unknown, never>['sampler']>;

/** The total size of the data in the samples of one snapshot. */
const BYTES_MAX = 8 * 1024;

/**
 * Collects the newest event of each kind and stored version that a snapshot summarizes. Schemas and upcasts cannot be
 * compared between releases, but their results for these events can.
 */
export class Samples {
  private readonly sampler: Sampler;
  private readonly newest = new Map<string, Event | Sample>();

  constructor(sampler: Sampler) {
    this.sampler = sampler;
  }

  /** Continues from the samples of a snapshot. Returns false if the definitions now read any of them differently. */
  restore(samples: readonly Sample[]): boolean {
    if (samples.some((sample) => this.checksumOf(sample) !== sample[4])) return false;
    for (const sample of samples) this.newest.set(this.keyOf(sample[0], sample[3]), sample);
    return true;
  }

  add(events: readonly Event[]): void {
    for (const event of events) this.newest.set(this.keyOf(event.namespace, versionOf(event)), event);
  }

  list(): Sample[] {
    const samples = [...this.newest.values()].flatMap((each) => (Array.isArray(each) ? [each] : this.sampled(each)));
    let bytes = 0;
    return samples
      .sort(([, left], [, right]) => left.length - right.length)
      .filter(([, data]) => {
        bytes += data.length;
        return bytes <= BYTES_MAX;
      });
  }

  private sampled(event: Event): Sample[] {
    const stored = [event.namespace, Buffer.from(event.data), event.contentType ?? '', versionOf(event)] as const;
    const checksum = this.checksumOf(stored);
    // A schema that generates values would make every snapshot look stale.
    return checksum !== undefined && checksum === this.checksumOf(stored) ? [[...stored, checksum]] : [];
  }

  private keyOf(namespace: string, version: string): string {
    return `${this.sampler.templateAt(namespace)}@${version}`;
  }

  private checksumOf(stored: readonly [string, Uint8Array, string, string, number?]): number | undefined {
    const [namespace, data, contentType, version] = stored;
    const metadata = new Map([[VERSION_KEY, version]]);
    return this.sampler.checksumOf({ namespace, data, contentType: contentType || undefined, metadata });
  }
}

function versionOf({ source, position }: Event): string {
  return source.metadataOf(position)?.get(VERSION_KEY) ?? '1';
}
