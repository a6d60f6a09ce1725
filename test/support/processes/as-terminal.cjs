/** Loaded into a command before its own code (`node --require`): it takes its pipes for a terminal, and reads keys. */
process.stdin.isTTY = true;
process.stderr.isTTY = true;
