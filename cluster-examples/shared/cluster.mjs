import { fork } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { onParentGone } from '../../scripts/parent.ts';

/**
 * Starts three nodes, and then the application. The process exits when the nodes have stopped, so the application must
 * have no state to save.
 * @param {{ dataDir: string, firstPort: string }} options
 * @param {() => Promise<void>} startApplication
 */
export async function runWithCluster({ dataDir, firstPort }, startApplication) {
  // A forked `flotilla dev` stops the cluster when its parent disconnects or exits.
  const cluster = fork(
    fileURLToPath(new URL('../../cli/flotilla.cjs', import.meta.url)),
    ['dev', '--data-dir', dataDir, '--port-base', firstPort],
    { stdio: ['ignore', 'pipe', 'inherit', 'ipc'], execArgv: [] },
  );
  const stop = () => cluster.connected && cluster.disconnect();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stop);
  if (process.env.npm_lifecycle_event !== undefined) onParentGone(stop);
  cluster.on('exit', (code) => process.exit(process.exitCode ?? code ?? 1));

  await new Promise((ready) => {
    const input = /** @type {import('node:stream').Readable} */ (cluster.stdout);
    createInterface({ input }).on('line', (line) => {
      console.log(line);
      if (line.startsWith('The cluster is ready')) ready(undefined);
    });
  });
  try {
    await startApplication();
  } catch (error) {
    console.error(`error: ${error instanceof Error ? error.message : error}`);
    process.exitCode = 1;
    stop();
  }
}
