/** Runs the section "A secured cluster" of docs/operations/security.md in an empty directory. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { COMMAND, CommandProcess, killCommands, ROOT } from '../../support/processes/command-process.ts';
import { freePorts } from '../../support/processes/free-ports.ts';

test('the security guide starts three nodes, uses restricted keys and revokes one', async (context) => {
  const cwd = mkdtempSync(join(tmpdir(), 'flotilla-secured-'));
  context.after(async () => {
    await killCommands();
    rmSync(cwd, { recursive: true });
  });
  symlinkSync(COMMAND, join(cwd, 'flotilla'));
  const ports = await freePorts(3);
  const env = { PATH: `${cwd}:${process.env['PATH']}`, FLOTILLA_CLIENT_PORT: String(ports[0]) };
  const enter = (script: string): CommandProcess => new CommandProcess('/bin/sh', ['-ec', script], { cwd, env });
  const [, section = ''] = readFileSync(join(ROOT, 'docs/operations/security.md'), 'utf8')
    .replace(/\b300([012])\b/g, (_, at) => String(ports[at]))
    .split(/^## /m);
  const [keygen = '', servers = '', ...rest] = [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, text]) => text);

  assert.equal((await enter(keygen).result()).code, 0);
  const lines = servers.trim().split('\n');
  await Promise.all(lines.map((line) => enter(`exec ${line}`).waitForOutput(/"msg":"ready"/)));
  const { code, stdout, stderr } = await enter(rest.join('')).result(180_000);
  assert.match(stdout, /produced 1 events to \/orders\/1\n.*^a teapot$.*^Revoked API key shop\n$/ms, stderr);
  assert.match(stderr, /UNAUTHENTICATED/);
  assert.equal(code, 1);
});
