import type { Command } from 'commander';
import { authorityOf, clientCommand, Settings } from '../io/options.js';
import { printResult } from '../io/output.js';

const HELP = `The certificate says which nodes are of the cluster, and is no secret: clients take
it with --ca, and others as their root certificate. It is made from the key alone.

Examples:
  $ flotilla cluster ca --cluster-key cluster.key > ca.pem
  $ flotilla consume --ca ca.pem --api-key "$KEY" -t`;

/** `flotilla cluster ca`: no node is asked. */
export function caCommand(): Command {
  const command = clientCommand('ca', "print the certificate of the cluster's authority", HELP);
  return command.action(async () => {
    const { certificate } = await authorityOf(new Settings(command));
    await printResult(certificate);
  });
}
