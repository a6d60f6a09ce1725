import { once } from 'node:events';
import { join } from 'node:path';
import { escapeControls, maskSecrets, messageOf } from '../../src/base/index.ts';
import type { ServerConfig } from '../../src/node/config/index.ts';
import { stopSignals } from '../../src/platform/index.ts';
import { alignedLines, EXIT } from '../io/output.ts';
import { onNpmGone } from '../server/stop-requests.ts';
import { type DevOptions, HOST, layoutsOf, type NodeLayout, serveArguments } from './layout.ts';
import { LocalCluster, type LocalNode } from './local-cluster.ts';
import { preflight } from './preflight.ts';
import { credentialsOf } from './probe.ts';
import { StatusView } from './status-view.ts';
import { isInteractive, Screen } from './terminal.ts';

/** npm forwards a Ctrl-C that the terminal has already delivered. Within this time, both count as one. */
const SAME_SIGNAL_MS = 500;

/** One run of `flotilla dev`, from the first check until the last node has exited. */
export class Session {
  private readonly options: DevOptions;
  private readonly cluster = new LocalCluster();
  private readonly screen = new Screen();
  private readonly stopping = new AbortController();
  private stoppedAtMs = 0;
  private exitCode: number = EXIT.success;

  constructor(options: DevOptions) {
    this.options = options;
  }

  /** Returns the exit code. */
  async run(): Promise<number> {
    const stopped = once(this.stopping.signal, 'abort');
    this.watchProcess();
    this.start().catch((error: unknown) => this.fail(messageOf(error)));
    await stopped;
    await this.cluster.stop();
    if (this.cluster.nodes.length > 0) this.screen.print('All nodes have stopped.');
    return this.exitCode;
  }

  private async start(): Promise<void> {
    const { options, cluster, screen } = this;
    const { signal } = this.stopping;
    const config = await preflight(options);
    const credentials = await credentialsOf(config);
    const demo = options.demo ? await import('./demo.ts') : undefined;
    signal.throwIfAborted();
    const layouts = layoutsOf(options);
    const hosts = layouts.map(({ port }) => `${HOST}:${port}`);
    screen.print(`Starting a cluster on ${hosts.join(', ')}`);
    screen.print(`Data: ${options.dataDir}\nLogs: ${join(options.dataDir, 'logs')}`);
    cluster.start(layouts, credentials);
    await Promise.all(
      cluster.nodes.map(async (node) => {
        await cluster.ready(node, signal);
        screen.print(`Node ${node.layout.actor} is ready (process ${node.process.pid})`);
      }),
    );
    if (cluster.nodes.some((node) => node.process.runsUnsecured))
      screen.print(
        'warning: API keys and users are not enforced; set FLOTILLA_SERVER_CLUSTER_KEY to secure the cluster',
      );
    const hasView = !options.plain && isInteractive();
    cluster.onLoss = (node) => this.reportLoss(node, hasView);
    await demo?.startDemo({ hosts, ...credentials }, (message) => screen.print(message), signal);
    signal.throwIfAborted();
    screen.print(readyMessage(options, config));
    if (hasView) new StatusView(cluster, screen, signal).open(() => this.stop('quit'));
  }

  private reportLoss({ layout, process }: LocalNode, hasView: boolean): void {
    const { screen, cluster } = this;
    screen.print(`Node ${layout.actor} ended, ${process.exit}.`);
    if (process.hasFailed) screen.print(process.lastLogLines());
    if (hasView) return;
    if (cluster.nodes.every((node) => node.process.exit !== undefined)) this.fail('no node is running');
    else screen.print(`To restart it, run:\n  ${restartCommand(layout)}`);
  }

  private watchProcess(): void {
    for (const signal of stopSignals())
      process.on(signal, () => {
        if (!this.stopping.signal.aborted) this.stop(signal);
        else if (performance.now() - this.stoppedAtMs > SAME_SIGNAL_MS) this.cluster.killAll();
      });
    process.on('SIGHUP', () => this.stop('SIGHUP'));
    process.stdout.on('error', () => this.stop('the output was closed'));
    process.on('disconnect', () => this.stop('the parent process disconnected'));
    if (process.connected === false) this.stop('the parent process disconnected');
    onNpmGone(() => this.stop('npm has exited'));
    // This also runs after an uncaught exception.
    process.prependListener('exit', () => this.cluster.killAll());
  }

  private stop(reason: string): void {
    if (this.stopping.signal.aborted) return;
    this.stoppedAtMs = performance.now();
    this.stopping.abort();
    this.screen.print(`\nStopping all nodes (${reason}) …`);
  }

  private fail(message: string): void {
    if (this.stopping.signal.aborted) return;
    this.exitCode = EXIT.failed;
    this.stopping.abort();
    process.stderr.write(`error: ${escapeControls(maskSecrets(message))}\n`);
  }
}

function readyMessage({ portBase }: DevOptions, config: ServerConfig): string {
  const isSecure = config.clusterKeys.length > 0;
  const flags = `${portBase === 3000 ? '' : ` -p ${portBase}`}${isSecure ? ' --cluster-key FILE' : ''}`;
  const commands = alignedLines([
    ['', `npx flotilla produce${flags} -n /hello -d "ahoy"`, '# append an event'],
    ['', `npx flotilla consume${flags} --tail`, '# read and follow events'],
    ['', `npx flotilla cluster status${flags}`, '# show the members'],
  ]);
  return `
The cluster is ready. From another terminal, try:

${commands.join('\n')}

${config.console ? 'Web console' : 'HTTP API'}: ${isSecure ? 'https' : 'http'}://${HOST}:${config.httpPort}/

Ctrl-C stops the cluster. The data is kept for the next start.`;
}

function restartCommand(layout: NodeLayout): string {
  const quoted = (word: string): string => (/^[\w./:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return `npx flotilla ${serveArguments(layout).map(quoted).join(' ')}`;
}
