import type { Caller, Finding, Member } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { authorizeCall, uncounted } from '../context/authorize.ts';
import type { Call, Dispatcher, NodeRequest } from '../context/dispatcher.ts';
import { checkMembers } from './member-checks.ts';
import { checkQuorums } from './quorum-checks.ts';
import type { NodeReport, NodeResponse, Survey } from './survey.ts';

const STALLED_AFTER_MS = 60_000;
const FINDINGS_PER_CHECK = 100;

/** Fetches diagnostic reports from this node and from its peers. */
export interface NodeReports {
  readonly local: (stalledAfterMs: number) => Promise<NodeReport>;
  readonly remote: (address: string, stalledAfterMs: number) => Promise<NodeResponse>;
  readonly isDiskHealthy?: () => Promise<boolean>;
}

export interface DiagnosticsRequest {
  /** How long an event may wait before its consumer group or projection counts as stalled. Default: one minute. */
  readonly stalledAfterMs?: number | undefined;
}

export interface Diagnostics {
  /** Sorted with failures first. */
  readonly findings: readonly Finding[];
  readonly checkedNodes: readonly Member[];
}

/** Health checks of the whole cluster. They use only local state and direct calls, so they need no quorum. */
export class DiagnosticsUseCases {
  /** Whether a node's disk completes a test write promptly. It may not respond if that disk hangs. */
  readonly checkDisk: Call<NodeRequest, boolean>;
  private readonly view: () => ClusterView;
  private readonly reports: NodeReports;

  constructor(view: () => ClusterView, reports: NodeReports, dispatcher: Dispatcher) {
    this.checkDisk = dispatcher.register(OPERATIONS.checkDisk, () => reports.isDiskHealthy?.() ?? true);
    this.view = view;
    this.reports = reports;
  }

  async report(caller: Caller, { stalledAfterMs }: DiagnosticsRequest = {}): Promise<NodeReport> {
    // The node that collects the reports has already metered the call.
    authorizeCall(caller.account === undefined ? uncounted(caller) : caller, OPERATIONS.getNodeReport);
    const report = await this.reports.local(stalledAfterMs || STALLED_AFTER_MS);
    return { ...report, findings: shortened(report.findings) };
  }

  async diagnose(caller: Caller, request: DiagnosticsRequest = {}): Promise<Diagnostics> {
    authorizeCall(caller, OPERATIONS.getDiagnostics);
    const stalledAfterMs = request.stalledAfterMs || STALLED_AFTER_MS;
    const { self, members: known, cluster, clusterId } = this.view();
    const streams = cluster?.state.streams ?? [];
    const ask = async (member: Member): Promise<NodeResponse> =>
      member.actor === self.actor
        ? { kind: 'report', report: await this.report(uncounted(caller), request) }
        : identified(await this.reports.remote(member.address, stalledAfterMs), member, clusterId);
    const everyone = [self, ...known.filter(({ actor }) => actor !== self.actor)].sort((a, b) => a.actor - b.actor);
    const members = await Promise.all(everyone.map(async (member) => ({ ...member, response: await ask(member) })));
    const reports = members.flatMap(({ response }) => (response.kind === 'report' ? [response.report] : []));
    const survey: Survey = { self, members, reports, streams };
    const shared = cluster === undefined ? [] : shortened([...checkMembers(survey), ...checkQuorums(survey)]);
    const evidence = cluster?.baselineProblem;
    if (evidence !== undefined)
      shared.unshift({ check: 'version', severity: 'failure', evidence, command: 'flotilla cluster status' });
    const rank = ({ severity }: Finding): number => (severity === 'failure' ? 0 : 1);
    return {
      findings: [...shared, ...reports.flatMap(({ findings }) => findings)].sort((a, b) => rank(a) - rank(b)),
      checkedNodes: everyone.filter(({ actor }) => reports.some(({ actorId }) => actorId === actor)),
    };
  }
}

function identified(response: NodeResponse, { actor }: Member, ownClusterId: string): NodeResponse {
  if (response.kind !== 'report') return response;
  const { actorId, clusterId } = response.report;
  if (clusterId !== '' && clusterId !== ownClusterId)
    return { kind: 'foreign', reason: `a node of cluster ${clusterId} responds there` };
  return actorId === actor ? response : { kind: 'foreign', reason: `node ${actorId} responds there` };
}

/**
 * Limits the number of findings per check and severity. The last finding that is kept reports how many were omitted.
 */
function shortened(findings: readonly Finding[]): Finding[] {
  const kindOf = ({ check, severity }: Finding): string => `${check} ${severity}`;
  return [...new Set(findings.map(kindOf))].flatMap((kind) => {
    const all = findings.filter((finding) => kindOf(finding) === kind);
    const last = all[FINDINGS_PER_CHECK - 1];
    if (last === undefined || all.length === FINDINGS_PER_CHECK) return all;
    const evidence = `${last.evidence} (${all.length - FINDINGS_PER_CHECK} similar findings are not shown)`;
    return [...all.slice(0, FINDINGS_PER_CHECK - 1), { ...last, evidence }];
  });
}
