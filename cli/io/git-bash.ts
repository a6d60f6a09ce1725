import type { Command } from 'commander';
import { EXIT } from './output.ts';

const TAKES_NAMESPACE = /[<[](?:glob|namespace)\b/;
const WINDOWS_PATH = /^[A-Za-z]:[/\\]/;

/**
 * Git Bash converts arguments that look like POSIX paths, so `/food` arrives as `C:/Program Files/Git/food`. That is a
 * valid namespace, but not the one that the user typed.
 */
export function checkRewrittenPaths(command: Command): void {
  const { MSYSTEM: shell, MSYS_NO_PATHCONV: isOff, MSYS2_ARG_CONV_EXCL: excluded } = process.env;
  if (!shell || isOff !== undefined || excluded === '*') return;
  const values: unknown[] = [
    ...command.options
      .filter(({ flags }) => TAKES_NAMESPACE.test(flags))
      .map((option) => command.getOptionValue(option.attributeName())),
    ...command.registeredArguments.map((argument, at) =>
      TAKES_NAMESPACE.test(`<${argument.name()}`) ? command.processedArgs[at] : undefined,
    ),
  ];
  const path = values.flat().find((value) => typeof value === 'string' && WINDOWS_PATH.test(value));
  if (path === undefined) return;
  command.error(
    `error: ${JSON.stringify(path)} looks like a namespace that Git Bash has converted to a Windows path; ` +
      "set MSYS_NO_PATHCONV=1 (in MSYS2: MSYS2_ARG_CONV_EXCL='*') and run the command again",
    { exitCode: EXIT.usage },
  );
}
