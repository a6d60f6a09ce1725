import type { ServerConfig } from '../../src/node/config/index.js';
import { alignedLines } from '../io/output.js';
import { type DevOptions, HOST, type NodeLayout, serveArguments } from './layout.js';

export function readyMessage({ portBase }: DevOptions, config: ServerConfig): string {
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

export function restartCommand(layout: NodeLayout): string {
  const quoted = (word: string): string => (/^[\w./:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return `npx flotilla ${serveArguments(layout).map(quoted).join(' ')}`;
}
