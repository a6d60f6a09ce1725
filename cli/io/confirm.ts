import { createInterface } from 'node:readline';
import { oneLine } from '../../src/base/index.ts';

/** Asks a yes-or-no question on the terminal. The default is no. */
export async function confirm(question: string): Promise<boolean> {
  using terminal = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await new Promise<string>((resolve) => {
    // Ctrl-C and Ctrl-D close it without an answer.
    terminal.once('close', () => resolve(''));
    terminal.question(`${oneLine(question)} [y/N] `, resolve);
  });
  return /^y(es)?$/i.test(answer.trim());
}
