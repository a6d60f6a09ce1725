import { type Finding, type Member, shellCommand } from '../../base/index.ts';
import { isRunning, type NodeReport, type Survey } from './survey.ts';

/**
 * The clock skew at which a finding is reported. It is well below the skew at which the cluster stops trusting a clock,
 * and well above the measurement error.
 */
const CLOCK_SKEW_MS = 2000;

const LOOPBACK = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\]):/i;

/** Compares the members with each other: reachability, links, addresses, versions and clocks. */
export function* checkMembers(survey: Survey): Generator<Finding> {
  for (const member of survey.members) yield* checkAddress(survey, member);
  for (const report of survey.reports) yield* checkLinks(survey, report);
  yield* checkVersions(survey);
  yield* checkClocks(survey);
}

function* checkAddress(survey: Survey, member: Survey['members'][number]): Generator<Finding> {
  const { actor: node, address, response } = member;
  const command = probeOf(member);
  if (response.kind === 'foreign') {
    const evidence = `it advertises ${address}, but ${response.reason}; correct its --advertise`;
    yield { check: 'address', severity: 'failure', node, evidence, command };
  } else if (response.kind === 'silent' && isRunning(survey, node)) {
    const evidence =
      `it is running, but node ${survey.self.actor} gets no response at its advertised address ${address} ` +
      `(${response.reason}), so it was not checked`;
    yield { check: 'address', severity: 'warning', node, evidence, command };
  } else if (response.kind === 'silent') {
    const evidence = `no response at ${address} (${response.reason}), and no responding node has a link to it`;
    yield { check: 'node', severity: 'failure', node, evidence, command: 'systemctl status flotilla' };
  } else if (LOOPBACK.test(address) && survey.members.some((other) => !LOOPBACK.test(other.address))) {
    const evidence = `it advertises the loopback address ${address}, which other machines cannot use; set --advertise`;
    yield { check: 'address', severity: 'warning', node, evidence, command: 'flotilla cluster status' };
  }
}

function* checkLinks(survey: Survey, { actorId: node, linkedActorIds }: NodeReport): Generator<Finding> {
  for (const peer of survey.members) {
    if (peer.actor === node || linkedActorIds.includes(peer.actor) || !isRunning(survey, peer.actor)) continue;
    const hasReverse = survey.reports.some((each) => each.actorId === peer.actor && each.linkedActorIds.includes(node));
    const evidence =
      `node ${node} has no link to node ${peer.actor} at ${peer.address}, which is running` +
      (hasReverse ? '; the opposite direction works' : '');
    yield { check: 'link', severity: 'failure', node, evidence, command: probeOf(peer) };
  }
}

function* checkVersions({ members, reports }: Survey): Generator<Finding> {
  const textOf = (report: NodeReport): string => `${report.version} (cluster version ${report.highestVersion})`;
  const newest = reports.map(textOf).sort((a, b) => b.localeCompare(a, 'en', { numeric: true }))[0];
  for (const { actor: node, response } of members) {
    if (response.kind !== 'report') continue;
    const version = textOf(response.report);
    if (version === newest) continue;
    const evidence = `it runs ${version}, while another node runs ${newest}; upgrade it`;
    yield { check: 'version', severity: 'warning', node, evidence, command: `flotilla cluster drain ${node}` };
  }
}

/** Reports a node only if its clock disagrees with most of its peers. In a two-node cluster, both are reported. */
function* checkClocks({ reports }: Survey): Generator<Finding> {
  for (const { actorId: node, clocks } of reports) {
    const skewed = clocks.filter(({ skewMs }) => Math.abs(skewMs) > CLOCK_SKEW_MS);
    if (skewed.length * 2 <= clocks.length) continue;
    const offsets = skewed.map(
      ({ actorId, skewMs }) =>
        `${(Math.abs(skewMs) / 1000).toFixed(1)} s ${skewMs > 0 ? 'behind' : 'ahead of'} node ${actorId}`,
    );
    const evidence = `its clock is ${offsets.join(' and ')}`;
    yield { check: 'clock', severity: 'warning', node, evidence, command: 'timedatectl status' };
  }
}

function probeOf({ address }: Member): string {
  return shellCommand`flotilla doctor -H ${address}`;
}
