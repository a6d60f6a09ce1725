import type { LogRecord } from '../../codecs/index.ts';
import type { Event } from '../../event/index.ts';
import { type LinkHeader, linkHeaderOf } from '../../state-machines/stream/index.ts';
import { decodeLinks, type Links, withAdded } from '../event-index/index.ts';

/** Holds the encoded links of a whole log, for an offline tool that can read the log only from its start. */
export class LinkCollection {
  private readonly records: { readonly header: LinkHeader; readonly payload: Uint8Array; links?: Links | undefined }[] =
    [];

  add({ kind, payload }: LogRecord): void {
    if (kind === 'tag-links') this.records.push({ header: linkHeaderOf(payload), payload: Buffer.from(payload) });
  }

  /** Gives newly decoded, ascending events their added tags. */
  applyTo(events: readonly Event[]): void {
    const first = events[0]?.id.counter ?? 0;
    const last = events.at(-1)?.id.counter ?? 0;
    for (const record of this.records) {
      const overlaps = record.header.firstCounter <= last && record.header.lastCounter >= first;
      record.links = overlaps ? (record.links ?? decodeLinks(record.payload)) : undefined;
      if (record.links !== undefined) for (const event of events) withAdded(event, record.links.get(event.id.counter));
    }
  }
}
