import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, resolve } from 'node:path';
import { type Browser, chromium } from 'playwright-core';

/** Starts `chromium` from the PATH, or the program that CHROMIUM names. It can reach only loopback. */
export function launchChromium(): Promise<Browser> {
  const { CHROMIUM = 'chromium', PATH = '' } = process.env;
  const executablePath = PATH.split(delimiter)
    .map((folder) => resolve(folder, CHROMIUM))
    .find(existsSync);
  if (executablePath === undefined)
    throw new Error(`${CHROMIUM} was not found; install it, or set CHROMIUM to its path`);
  const args = [
    '--disable-gpu',
    '--disable-quic',
    '--no-proxy-server',
    '--font-render-hinting=none',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  ];
  // Chromium writes some settings outside its profile.
  const configHome = mkdtempSync(resolve(tmpdir(), 'flotilla-chromium-'));
  process.once('exit', () => rmSync(configHome, { recursive: true, force: true }));
  return chromium.launch({ executablePath, args, env: { ...process.env, XDG_CONFIG_HOME: configHome } });
}
