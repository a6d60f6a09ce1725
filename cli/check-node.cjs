/** Ends the process on an unsupported Node.js. This is JavaScript, because an old version cannot load TypeScript. */
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major < 26 || (major === 26 && minor < 10)) {
  process.stderr.write(`error: Flotilla requires Node.js >=26.10; found ${process.versions.node}\n`);
  process.exit(1);
}
