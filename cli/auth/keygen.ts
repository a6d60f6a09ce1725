import { environmentCommand } from '../io/options.ts';
import { printResult } from '../io/output.ts';

const HELP = `Give every node the same file. It grants full access, so give applications an API
key instead (flotilla key create).

Example:
  $ flotilla keygen > cluster.key && chmod 600 cluster.key
  $ flotilla serve --host 0.0.0.0 --advertise node1:3000 --cluster-key cluster.key
  $ flotilla keygen --backup > backup.key && chmod 600 backup.key`;

/** `flotilla keygen`: generates a key. */
export function keygenCommand() {
  return environmentCommand('keygen', 'generate a cluster key or a backup key', HELP)
    .option('--backup', 'generate a key for --backup-key instead')
    .action(async ({ backup }: { readonly backup?: true }) => {
      if (backup) {
        const { generateBackupKey } = await import('../../src/object-store/index.ts');
        return await printResult(`${generateBackupKey()}\n`);
      }
      const { ClusterKey } = await import('../../src/security/index.ts');
      await printResult(`${ClusterKey.generate().text}\n`);
    });
}
