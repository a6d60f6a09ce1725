import type { Command } from 'commander';
import { authorityOf, clientCommand, Settings } from '../io/options.js';
import { printResult } from '../io/output.js';

const HELP = `Clients use this certificate to verify nodes. Pass it with --ca, or as the root
certificate in other clients. It is derived from the cluster key and is not secret.

Examples:
  $ flotilla cluster ca --cluster-key cluster.key > ca.pem
  $ flotilla consume --ca ca.pem --api-key "$KEY" -t`;

/** `flotilla cluster ca`: derives the CA certificate from the cluster key, without contacting a node. */
export function caCommand(): Command {
  const command = clientCommand('ca', "print the cluster's CA certificate", HELP);
  return command.action(async () => {
    const { certificate } = await authorityOf(new Settings(command));
    await printResult(certificate);
  });
}
