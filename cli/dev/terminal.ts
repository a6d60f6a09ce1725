import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { emitKeypressEvents, type Key } from 'node:readline';
import { escapeControls } from '../../src/base/index.ts';
import { isWindows } from '../../src/platform/index.ts';
import { showsColours } from '../io/output.ts';

const COLORS = { red: 31, green: 32, yellow: 33 } as const;

export interface Line {
  readonly text: string;
  readonly color?: keyof typeof COLORS | undefined;
}

export function isInteractive(): boolean {
  return process.stdin.isTTY && process.stdout.isTTY && process.env['TERM'] !== 'dumb' && isInForeground();
}

/** The kernel would suspend a background job, such as `npm start &`, as soon as it tried to read keys. */
function isInForeground(): boolean {
  if (isWindows()) return true;
  if (existsSync('/proc/self/stat')) {
    const stat = readFileSync('/proc/self/stat', 'utf8');
    const [, , group, , , foreground] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return group === foreground || foreground === '-1';
  }
  const { status, stdout } = spawnSync('ps', ['-o', 'stat=', '-p', String(process.pid)], { encoding: 'utf8' });
  return status !== 0 || stdout.includes('+');
}

/** Reads keys until `signal` is aborted. A terminal that closes is reported as the key `ctrl-d`. */
export function readKeys(onKey: (name: string) => void, signal: AbortSignal): void {
  const { stdin } = process;
  const press = (name: string): void => {
    if (!signal.aborted) onKey(name);
  };
  emitKeypressEvents(stdin);
  stdin.on('keypress', (_: unknown, { ctrl, name = '' }: Key) => press(ctrl ? `ctrl-${name}` : name));
  for (const event of ['end', 'error']) stdin.on(event, () => press('ctrl-d'));
  signal.addEventListener('abort', () => stdin.setRawMode(false).pause());
  stdin.setRawMode(true);
}

/** Standard output: messages that scroll, above a footer that is redrawn in place. */
export class Screen {
  private footer: readonly Line[] = [];

  print(message: string): void {
    this.draw(`${escapeControls(message)}\n`, this.footer);
  }

  setFooter(lines: readonly Line[]): void {
    // A terminal of unknown size reports zero.
    const fitted = lines
      .slice(0, (process.stdout.rows || 24) - 1)
      .map(({ text, color }) => ({ text: escapeControls(text).slice(0, width() - 1), color }));
    if (JSON.stringify(fitted) !== JSON.stringify(this.footer)) this.draw('', fitted);
  }

  private draw(message: string, footer: readonly Line[]): void {
    // Lines wrap if the window has become narrower since they were drawn.
    const rows = this.footer.reduce((sum, { text }) => sum + Math.max(1, Math.ceil(text.length / width())), 0);
    const erase = rows === 0 ? '' : `\r\x1b[${rows}A\x1b[J`;
    this.footer = footer;
    process.stdout.write(erase + message + footer.map(painted).join(''));
  }
}

function width(): number {
  return process.stdout.columns || 80;
}

function painted({ text, color }: Line): string {
  return color !== undefined && showsColours() ? `\x1b[${COLORS[color]}m${text}\x1b[39m\n` : `${text}\n`;
}
