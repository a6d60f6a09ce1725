import { environmentCommand } from '../io/options.js';
import { printResult } from '../io/output.js';

const HELP = `Example:
  $ flotilla keygen > cluster.key && chmod 600 cluster.key
  $ flotilla serve --host 0.0.0.0 --advertise node1:3000 --cluster-key cluster.key

Every node of the cluster gets the same file. Who has it may do everything: give
programs an API key (flotilla key create).`;

/** `flotilla keygen`: the one secret of a cluster. */
export function keygenCommand() {
  return environmentCommand('keygen', 'print a new key for a cluster', HELP).action(async () => {
    const { ClusterKey } = await import('../../src/security/index.js');
    await printResult(`${ClusterKey.generate().text}\n`);
  });
}
