/** Preloaded into a command with `node --require`, so that it treats its pipes as a terminal and reads key presses. */
process.stdin.isTTY = true;
process.stderr.isTTY = true;
