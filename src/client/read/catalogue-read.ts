import { FlotillaError, LIMITS } from '../../base/index.ts';
import { type CatalogueCopy, proto } from '../../codecs/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { plainResponses, type Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import { type ResumableRead, resumableRead } from '../connection/resumable-read.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';

export type { CatalogueCopy };

export async function readCatalogue(context: ClientContext, options: CallOptions): Promise<CatalogueCopy> {
  for await (const copy of resumableRead(context, () => new CatalogueRead(signalOf(options)))) return copy;
  throw new FlotillaError('INTERNAL', 'the catalogue transfer ended before its last chunk');
}

/** Each attempt starts over, because nodes may have different versions of the catalogue. */
class CatalogueRead implements ResumableRead<proto.ReadCatalogueResponse, CatalogueCopy> {
  readonly signal: AbortSignal | undefined;
  complete = false;
  private chunks: Uint8Array[] = [];
  private bytes = 0;

  constructor(signal: AbortSignal | undefined) {
    this.signal = signal;
  }

  open(attempt: ReadAttempt): Responses<proto.ReadCatalogueResponse> {
    this.chunks = [];
    this.bytes = 0;
    return plainResponses(attempt, proto.BackupServiceDefinition, 'readCatalogue', {});
  }

  take({ chunk, last }: proto.ReadCatalogueResponse): CatalogueCopy | undefined {
    this.chunks.push(chunk);
    this.bytes += chunk.byteLength;
    if (this.bytes > LIMITS.snapshotBytes)
      throw new FlotillaError('MESSAGE_TOO_LARGE', `the catalogue exceeds ${LIMITS.snapshotBytes} bytes`);
    this.complete = last;
    return last ? (JSON.parse(Buffer.concat(this.chunks).toString()) as CatalogueCopy) : undefined;
  }
}
