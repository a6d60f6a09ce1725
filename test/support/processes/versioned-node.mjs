import { runServer } from '../../../cli/server/serve.ts';
import { resolveConfig } from '../../../src/node/config/index.ts';
import { startNode } from '../../../src/node/node-supervisor.ts';
import { preventExitDeadlock } from '../../../src/platform/index.ts';

preventExitDeadlock();

/*
 * Runs the server with its highest supported protocol version set to the first argument, to simulate an older or
 * newer release. The remaining arguments are the `flotilla` options that ClusterNode passes.
 */
const [highest, ...args] = process.argv.slice(2);
const NAMES = { '-d': 'data-dir', '-p': 'port', '--actor-id': 'actor-id' };

const flags = {};
const peers = [];
for (let at = 0; at + 1 < args.length; at += 2) {
  const [name, value] = args.slice(at, at + 2);
  if (name === '--peer-addr') peers.push(value);
  else if (NAMES[name] !== undefined) flags[NAMES[name]] = value;
}
if (peers.length > 0) flags['peer-addr'] = peers;
const resolution = await resolveConfig({ flags, env: {}, readFile: () => '' });
if (!('config' in resolution)) throw new Error(resolution.problems.join('; '));
process.exit(
  await runServer(resolution.config, (...parts) =>
    startNode(...parts, { versions: { lowest: 1, highest: Number(highest) } }),
  ),
);
