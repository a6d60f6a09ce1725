import { invalidArgument } from './errors.ts';

/** npm only warns about `engines`, and an older Node.js would fail after the first writes. */
export function checkRuntime(versions: { readonly node: string }): void {
  // These report a version of Node.js that says nothing about their features.
  if ('bun' in versions || 'deno' in versions) return;
  const [major = 0, minor = 0] = versions.node.split('.').map(Number);
  if (major < 26 || (major === 26 && minor < 10))
    throw invalidArgument(`Flotilla requires Node.js >=26.10; found ${versions.node}`);
}
