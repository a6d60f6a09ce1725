import { Command } from 'commander';
import { messageOf, oneLine } from '../../src/base/index.ts';
import type { FlotillaClient, NodeStatus } from '../../src/client/index.ts';
import { collect } from '../command-word.ts';
import { authorityOf, clientCommand, Settings, withClient, withReader } from '../io/options.ts';
import {
  alignedLines,
  note,
  printColored,
  printResult,
  showsColours,
  sizeText,
  warn,
  withProgress,
} from '../io/output.ts';
import { actorOf } from './actor-argument.ts';
import { recoverCommand } from './cluster-recover.ts';
import { safeToStopCommand } from './safe-to-stop.ts';

/** `flotilla cluster …`: shows the cluster status and changes its membership. */
export function clusterCommand(): Command {
  return new Command('cluster')
    .description('show cluster status and manage membership')
    .addCommand(statusCommand())
    .addCommand(formCommand())
    .addCommand(removeCommand())
    .addCommand(transferCommand())
    .addCommand(drainCommand())
    .addCommand(safeToStopCommand())
    .addCommand(balanceCommand())
    .addCommand(recoverCommand())
    .addCommand(caCommand());
}

const FORM_HELP = `On their first start, nodes wait for every --peer-addr. If one will not start, run
this against any waiting node. The omitted node can join later.

The command fails if the cluster has already formed. It also fails unless reachable
nodes outnumber unreachable ones, which could otherwise form a second cluster.

Examples:
  $ flotilla cluster form --without node3:3000
  $ flotilla cluster form -H node1 -p 3000 --without node3:3000`;

function formCommand(): Command {
  const command = clientCommand('form', 'form the cluster without waiting for missing nodes', FORM_HELP).option(
    '--without <address>',
    'HOST:PORT of a missing node, as shown in the log or on /readyz; repeatable',
    collect,
  );
  return command.option('--json', 'print the result as JSON').action(async () => {
    const settings = new Settings(command);
    const without = settings.list('without') ?? settings.missing('without');
    const voters = await withClient(settings, (client) =>
      withProgress('waiting for the others to form the cluster', () => client.formCluster(without)),
    );
    await printResult(settings.flag('json') ? { voters } : `the cluster has formed; voters: ${voters.join(', ')}\n`);
  });
}

const REMOVE_HELP = `Fails if too few of the remaining members are reachable. A removed node cannot
rejoin with its old data directory, but a new node can reuse its actor id.

Examples:
  $ flotilla cluster remove 3
  $ flotilla cluster remove -H node1,node2 3`;

function removeCommand(): Command {
  const command = clientCommand('remove', 'permanently remove a cluster member', REMOVE_HELP).argument(
    '<actor>',
    'actor id of the member',
  );
  return command.option('--json', 'print the result as JSON').action(async (actor: string) => {
    const settings = new Settings(command);
    const voters = await withClient(settings, (client) =>
      withProgress(`removing actor ${actor}`, () => client.removeMember(actorOf(settings, actor))),
    );
    await printResult(settings.flag('json') ? { voters } : `actor ${actor} is removed; voters: ${voters.join(', ')}\n`);
    note('you can stop the node now; a replacement must start with an empty data directory');
  });
}

const TRANSFER_HELP = `Examples:
  $ flotilla cluster transfer
  $ flotilla cluster transfer 2`;

function transferCommand(): Command {
  const command = clientCommand('transfer', 'transfer leadership of the default stream', TRANSFER_HELP).argument(
    '[actor]',
    'actor id of the new leader (default: the most up-to-date member)',
  );
  return command.option('--json', 'print the result as JSON').action(async (actor: string | undefined) => {
    const settings = new Settings(command);
    const to = actor === undefined ? undefined : actorOf(settings, actor);
    const leader = await withClient(settings, (client) =>
      withProgress('transferring leadership', () => client.transferLeadership(to)),
    );
    const text = leader === undefined ? 'leadership was transferred\n' : `actor ${leader} is the leader\n`;
    await printResult(settings.flag('json') ? { leader: leader ?? null } : text);
  });
}

const DRAIN_HELP = `Use this before maintenance. The member keeps its replicas, so no data is copied,
and stays drained until you use --end. Fails if no other member can lead.

Examples:
  $ flotilla cluster drain 2
  $ flotilla cluster drain 2 --end`;

function drainCommand(): Command {
  const command = clientCommand('drain', 'move all leadership away from a cluster member', DRAIN_HELP)
    .argument('<actor>', 'actor id of the member')
    .option('--end', 'allow the member to lead again');
  return command.option('--json', 'print the result as JSON').action(async (text: string) => {
    const settings = new Settings(command);
    const actor = actorOf(settings, text);
    if (settings.flag('end')) {
      await withClient(settings, (client) => client.endDrain(actor));
      await printResult(settings.flag('json') ? { actorId: actor, drained: false } : `actor ${actor} may lead again\n`);
      return;
    }
    const led = await withClient(settings, (client) =>
      withProgress(`transferring leadership away from actor ${actor}`, () => client.drainMember(actor)),
    );
    await printResult(
      settings.flag('json') ? { actorId: actor, drained: true, ledStreams: led } : `actor ${actor} is drained\n`,
    );
    if (led.length > 0) note(`it still leads these streams, because no other member can: ${led.join(', ')}`);
  });
}

const BALANCE_HELP = `Streams are rebalanced automatically when members join or leave. Run this after
deleting many streams. It prints the moves, and copying continues in the background.

Examples:
  $ flotilla cluster balance --dry-run
  $ flotilla cluster balance`;

function balanceCommand(): Command {
  const command = clientCommand('balance', 'distribute streams evenly across cluster members', BALANCE_HELP)
    .option('--dry-run', 'print the moves without making them')
    .option('--json', 'print a JSON array');
  return command.action(async () => {
    const settings = new Settings(command);
    const moves = await withClient(settings, (client) => client.balanceStreams({ dryRun: settings.flag('dry-run') }));
    if (settings.flag('json')) return await printResult(moves);
    const rows = moves.map(({ stream, from, to, formerLeader, leader }) => [
      stream,
      from.join() || '-',
      to.join() || '-',
      formerLeader === leader ? String(leader) : `${formerLeader} to ${leader}`,
    ]);
    await printResult(
      rows.length === 0
        ? 'nothing to move: the cluster is balanced\n'
        : `${alignedLines([['STREAM', 'FROM', 'TO', 'LEADER'], ...rows]).join('\n')}\n`,
    );
  });
}

const CA_HELP = `Clients use this certificate to verify nodes. Pass it with --ca, or as the root
certificate in other clients. It is derived from the cluster key and is not secret.

Examples:
  $ flotilla cluster ca --cluster-key cluster.key > ca.pem
  $ flotilla consume --ca ca.pem --api-key "$KEY" -t`;

/** `flotilla cluster ca`: derives the CA certificate from the cluster key, without contacting a node. */
function caCommand(): Command {
  const command = clientCommand('ca', "print the cluster's CA certificate", CA_HELP, { connects: false });
  return command.option('--fingerprint', 'print the value for "ca" in a connection string').action(async () => {
    const settings = new Settings(command);
    const { certificate } = await authorityOf(settings);
    const { fingerprintsOf } = await import('../../src/grpc-transport/index.ts');
    await printResult(settings.flag('fingerprint') ? `${fingerprintsOf(certificate).join()}\n` : certificate);
  });
}

const STATUS_HELP = `Examples:
  $ flotilla cluster status
  $ flotilla cluster status -H node1,node2 --json`;

function statusCommand(): Command {
  const command = clientCommand('status', 'show the status of each cluster member', STATUS_HELP).option(
    '--json',
    'print a JSON array',
  );
  return command.action(async () => {
    const settings = new Settings(command);
    const json = settings.flag('json');
    await withReader(settings, async (client) => {
      const nodes = await withProgress('fetching member status', () => client.status());
      await (json ? printResult(nodes.map(toJson)) : printColored(tableOf(nodes, showsColours())));
      if (isWaiting(nodes)) await explainWait(client);
    });
  });
}

/** A node that has not joined its cluster lists only itself, without a role or replicas. */
function isWaiting(nodes: readonly NodeStatus[]): boolean {
  return nodes.length === 1 && nodes.every(({ role, streams }) => role === undefined && streams === 0);
}

/** Only a node's diagnostics name the peers that it waits for. */
async function explainWait(client: FlotillaClient): Promise<void> {
  try {
    for (const { check, node, evidence } of await client.diagnose())
      if (check === 'node') warn(node === undefined ? evidence : `actor ${node}: ${evidence}`);
  } catch (error) {
    warn(`the node has not joined its cluster, and did not report why: ${messageOf(error)}`);
  }
}

/** The keys are a stable interface. An unreachable node has the role null. */
function toJson(node: NodeStatus): Record<string, unknown> {
  const { actorId, address, role, term, commitIndex, lastIndex, lag, reachable } = node;
  const { streams, ledStreams, leaderlessStreams, storedBytes, drained, away } = node;
  const ofStreams = { streams, ledStreams, leaderlessStreams, storedBytes };
  const state = { reachable, drained, away, quarantinedReplicas: node.quarantinedReplicas };
  return { actorId, address, role: role ?? null, term, commitIndex, lastIndex, lag, ...ofStreams, ...state };
}

const HEADER = [
  'ACTOR',
  'ADDRESS',
  'ROLE',
  'TERM',
  'COMMIT',
  'LAST',
  'LAG',
  'STREAMS',
  'LED',
  'LEADERLESS',
  'STORED',
  'REACHABLE',
  'STATE',
];

/** Formats the status table, with dashes for the unknown values of unreachable nodes. */
export function tableOf(nodes: readonly NodeStatus[], colours: boolean): string {
  const running = isWaiting(nodes) ? 'waiting' : 'active';
  const rows = nodes.map((node) => {
    const { term, commitIndex, lastIndex, lag, streams, ledStreams, leaderlessStreams } = node;
    const stored = sizeText(node.storedBytes);
    const stats = [term, commitIndex, lastIndex, lag, streams, ledStreams, leaderlessStreams, stored].map((value) =>
      node.reachable ? String(value) : '-',
    );
    const marks = [...(node.drained ? ['drained'] : []), ...(node.away ? ['away'] : [])];
    const state = marks.join() || (node.reachable ? running : 'unreachable');
    return [String(node.actorId), node.address, node.role ?? '-', ...stats, node.reachable ? 'yes' : 'no', state];
  });
  const [header = '', ...lines] = alignedLines([HEADER, ...rows]).map(oneLine);
  const styled = lines.map((line, position) => (colours ? colour(nodes[position], line) : line));
  return `${[header, ...styled, ...nodes.flatMap(quarantineLines).map(oneLine)].join('\n')}\n`;
}

function quarantineLines({ actorId, quarantinedReplicas = [] }: NodeStatus): string[] {
  return quarantinedReplicas.map(({ stream, group, state, path }) => {
    const name = stream === '' ? `Raft group ${group}` : `stream "${stream}"`;
    return `actor ${actorId} quarantined its replica of ${name} in ${path} (replacement: ${state})`;
  });
}

function colour(node: NodeStatus | undefined, line: string): string {
  if (node?.reachable !== true) return `\x1b[31m${line}\x1b[0m`;
  return node.role === 'leader' ? `\x1b[32m${line}\x1b[0m` : line;
}
