/** Options for tests that cannot run on every system. Pass one as the second argument of `test`. */

const skipUnless = (isMet: boolean, reason: string) => ({ skip: !isMet && reason });

export function needsLinux(what: string): { readonly skip: string | false } {
  return skipUnless(process.platform === 'linux', `needs Linux for ${what}`);
}

export function needsPosix(what: string): { readonly skip: string | false } {
  return skipUnless(process.platform !== 'win32', `needs Linux or macOS for ${what}`);
}
