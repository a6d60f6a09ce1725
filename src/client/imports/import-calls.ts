import { FlotillaError, toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { callNode, callWithRetry, withRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import type { ImportInfo } from './import-types.ts';
import { checkImportName } from './rows.ts';

const IMPORT = proto.ImportServiceDefinition;
/** In response timeouts. A node that hangs must leave time to try another. */
const ATTEMPT_TIMEOUTS = 2;

export async function importsOf(context: ClientContext, options: CallOptions): Promise<ImportInfo[]> {
  const { imports } = await listImports(context, '', signalOf(options));
  return imports.map(({ name, cursor, count, updatedMs }) => ({
    name,
    cursor: JSON.parse(cursor),
    count,
    updatedAt: new Date(updatedMs),
  }));
}

export function listImports(
  context: ClientContext,
  name: string,
  signal: AbortSignal | undefined,
  withOutlook = false,
): Promise<proto.ListImportsResponse> {
  return callWithRetry(context, IMPORT, 'listImports', { stream: context.stream, name, withOutlook }, { signal });
}

/** For an import without a name. Returns undefined if the caller may not append. */
export async function fetchOutlook(
  context: ClientContext,
  signal: AbortSignal | undefined,
): Promise<proto.ListImportsResponse | undefined> {
  try {
    return await listImports(context, '', signal, true);
  } catch (error) {
    if (toFlotillaError(error).code === 'PERMISSION_DENIED') return undefined;
    throw error;
  }
}

export async function deleteImport(context: ClientContext, name: string, options: CallOptions): Promise<void> {
  checkImportName(name);
  await callWithRetry(context, IMPORT, 'deleteImport', { stream: context.stream, name }, { signal: signalOf(options) });
}

/**
 * Returns undefined if the import has another revision. The call is safe to repeat, so unlike `callWithRetry`, this
 * does not spend a round trip on probing the node.
 */
export function appendToImport(
  context: ClientContext,
  request: proto.AppendToImportRequest,
): Promise<proto.AppendToImportResponse | undefined> {
  return withRetry(context, { shouldRetry: ({ uncertain }) => uncertain }, async (retry) => {
    const limits = { timeoutMs: retry.writeTimeoutMs(ATTEMPT_TIMEOUTS), signal: undefined };
    try {
      return await callNode(context, retry.address, IMPORT, 'appendToImport', request, limits);
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'CONDITION_FAILED') return undefined;
      throw error;
    }
  });
}
