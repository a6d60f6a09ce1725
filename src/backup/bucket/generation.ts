import { messageOf } from '../../base/index.ts';
import { isDataLoss } from '../../storage/disk/index.ts';
import type { HistoryObjects } from './history-objects.ts';
import type { Extent, Manifest } from './history-state.ts';
import type { ObjectName } from './object-names.ts';

/** Writes the objects of a new manifest, and then the manifest. Until then, nothing refers to them. */
export class Generation {
  readonly objects: HistoryObjects;
  readonly number: number;
  /** The corruption that kept a step from being done. */
  readonly damages = new Set<string>();
  readonly utcMs: () => number;
  private shared: { readonly name: ObjectName; readonly body: Uint8Array[]; bytes: number } | undefined;

  constructor(objects: HistoryObjects, number: number, utcMs: () => number) {
    this.objects = objects;
    this.number = number;
    this.utcMs = utcMs;
  }

  /** A shared extent cannot be read before the commit. */
  async write(kind: 'single' | 'shared', parts: readonly Uint8Array[]): Promise<Extent> {
    const { objects, number } = this;
    const bytes = parts.reduce((sum, { byteLength }) => sum + byteLength, 0);
    if (kind === 'single') {
      const name = objects.newName(kind, number, this.utcMs());
      await objects.put(name, {}, parts);
      return { object: name.name, offset: 0, bytes };
    }
    if ((this.shared?.bytes ?? 0) + bytes > objects.objectBytes) await this.flush();
    this.shared ??= { name: objects.newName(kind, number, this.utcMs()), body: [], bytes: 0 };
    const extent = { object: this.shared.name.name, offset: this.shared.bytes, bytes };
    this.shared.body.push(Buffer.concat(parts));
    this.shared.bytes += bytes;
    return extent;
  }

  async copy(kind: 'single' | 'shared', extents: readonly Extent[]): Promise<Extent> {
    const parts: Uint8Array[] = [];
    for (const extent of extents) parts.push(await this.objects.read(extent));
    return await this.write(kind, parts);
  }

  /** Returns undefined if the step meets corruption, so that one object does not stop the work on all others. */
  async attempt<Result>(step: Promise<Result>): Promise<Result | undefined> {
    try {
      return await step;
    } catch (error) {
      if (!isDataLoss(error)) throw error;
      this.damages.add(messageOf(error));
      return undefined;
    }
  }

  async commit(manifest: Manifest): Promise<void> {
    await this.flush();
    await this.objects.put(this.objects.newName('manifest', this.number, this.utcMs()), manifest);
  }

  private async flush(): Promise<void> {
    if (this.shared !== undefined) await this.objects.put(this.shared.name, {}, this.shared.body);
    this.shared = undefined;
  }
}
