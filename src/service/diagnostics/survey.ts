import type { Finding, Member } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import type { CatalogueEntry } from '../../state-machines/cluster/index.ts';

/** See proto/flotilla/v1/diagnostics_service.proto. */
export interface NodeReport extends Omit<proto.GetNodeReportResponse, 'findings'> {
  readonly findings: readonly Finding[];
}

/** The result of calling a member at its advertised address. */
export type NodeResponse =
  | { readonly kind: 'report'; readonly report: NodeReport }
  | { readonly kind: 'silent' | 'foreign'; readonly reason: string };

/** Everything that one node has collected about its cluster. */
export interface Survey {
  readonly self: Member;
  readonly members: readonly (Member & { readonly response: NodeResponse })[];
  readonly reports: readonly NodeReport[];
  readonly streams: readonly CatalogueEntry[];
}

/** Whether a member responded, or a responding member has a link to it. */
export function isRunning({ reports }: Survey, actor: number): boolean {
  return reports.some(({ actorId, linkedActorIds }) => actorId === actor || linkedActorIds.includes(actor));
}
