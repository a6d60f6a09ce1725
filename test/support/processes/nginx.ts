import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CommandProcess } from './command-process.ts';

/** Starts nginx with a `server` block. It keeps its files in `folder`. */
export function startNginx(folder: string, server: string): CommandProcess {
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const http = `http { access_log off; ${paths.join(' ')} ${server} }`;
  writeFileSync(join(folder, 'nginx.conf'), `daemon off; master_process off; pid nginx.pid; events {} ${http}`);
  return new CommandProcess(process.env['NGINX'] ?? '/usr/sbin/nginx', [
    '-p',
    folder,
    '-c',
    'nginx.conf',
    '-e',
    'stderr',
  ]);
}
