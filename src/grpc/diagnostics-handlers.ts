import { toFlotillaError } from '../base/index.ts';
import { findingFromProto, findingToProto, proto } from '../codecs/index.ts';
import { type ChannelSecurity, type Handlers, RpcClient } from '../grpc-transport/index.ts';
import type { DiagnosticsUseCases, NodeReports } from '../service/index.ts';

/** This timeout is longer than the time for which a node waits for its disk while it prepares a report. */
const REPORT_TIMEOUT_MS = 4000;

/** Implements proto/flotilla/v1/diagnostics_service.proto. */
export function diagnosticsHandlers(service: DiagnosticsUseCases): Handlers<typeof proto.DiagnosticsServiceDefinition> {
  return {
    getDiagnostics: async (request, { caller }) => {
      const { findings, checkedNodes } = await service.diagnose(caller, request);
      return {
        findings: findings.map(findingToProto),
        checkedNodes: checkedNodes.map(({ actor, address }) => ({ actorId: actor, address })),
      };
    },
    getNodeReport: async (request, { caller }) => {
      const report = await service.report(caller, request);
      return { ...report, findings: report.findings.map(findingToProto) };
    },
  };
}

/** Uses a new connection instead of the peer link, which also tests the advertised address. */
export function remoteReportsOver(security: ChannelSecurity | undefined): NodeReports['remote'] {
  return async (address, stalledAfterMs) => {
    using client = new RpcClient(proto.DiagnosticsServiceDefinition, address, { security });
    try {
      const report = await client.unary('getNodeReport', { stalledAfterMs }, { timeoutMs: REPORT_TIMEOUT_MS });
      return { kind: 'report', report: { ...report, findings: report.findings.map(findingFromProto) } };
    } catch (error) {
      return { kind: 'silent', reason: toFlotillaError(error).message };
    }
  };
}
