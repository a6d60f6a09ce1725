import { type proto, receiptToProto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import { labelChecksFrom, type Service } from '../service/index.ts';
import { type BatchRequest, contentFromProto } from './batch-mapping.ts';

/** Implements proto/flotilla/v1/import_service.proto. */
export function importHandlers({ imports }: Service): Handlers<typeof proto.ImportServiceDefinition> {
  return {
    listImports: (request, { caller, signal }) => imports.list(caller, request, signal),
    appendToImport: async (request: proto.AppendToImportRequest & Pick<BatchRequest, 'taken'>, call) => {
      const { events, packed, taken, versions, ...step } = request;
      const content = events.length === 0 && (packed ?? taken) === undefined ? undefined : contentFromProto(request);
      const checks = labelChecksFrom(versions);
      const receipt = await imports.append(call.caller, { content, ...step, ...checks });
      return { receipt: receipt && receiptToProto(receipt) };
    },
    listImportRanges: (request, { caller, signal }) => imports.ranges(caller, request, signal),
    deleteImport: (request, { caller }) => imports.delete(caller, request).then(() => ({})),
  };
}
