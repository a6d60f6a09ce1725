/**
 * Usage: node scripts/complete-lockfile.ts
 *
 * Adds the optional packages that npm omitted from package-lock.json. Run it after changing a dependency.
 *
 * Packages list their platform binaries as optional dependencies. If the registry cannot serve one, npm silently omits
 * it, and `npm ci` then rejects the lockfile on every platform. This script takes the exact version from the parent
 * package, and the OS and CPU from the name. The added entries have no checksum.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

interface Entry {
  readonly dev?: boolean;
  readonly license?: string;
  readonly optionalDependencies?: Record<string, string>;
}

const SYSTEMS = 'aix|android|darwin|freebsd|linux|netbsd|openbsd|sunos|win32';
const PLATFORM = new RegExp(`-(?<os>${SYSTEMS})-(?<cpu>arm64|aarch64|armv7|arm|ia32|x64)(?<musl>-musl)?$`);
const PROCESSORS: Record<string, string> = { aarch64: 'arm64', armv7: 'arm' };

const path = fileURLToPath(new URL('../package-lock.json', import.meta.url));
const lockfile = JSON.parse(readFileSync(path, 'utf8'));
const added = complete(lockfile.packages);
if (added.length > 0) {
  // Sort as npm does, so that npm does not reorder the file.
  lockfile.packages = Object.fromEntries(
    Object.entries(lockfile.packages).sort(([one], [other]) => one.localeCompare(other, 'en')),
  );
  writeFileSync(path, `${JSON.stringify(lockfile, null, 2)}\n`);
}
console.log(added.length === 0 ? 'package-lock.json is complete' : `added to package-lock.json: ${added.join(', ')}`);

function complete(packages: Record<string, Entry>): string[] {
  const names = [];
  for (const [parent, entry] of Object.entries(packages)) {
    for (const [name, version] of Object.entries(entry.optionalDependencies ?? {})) {
      if (packages[`node_modules/${name}`] !== undefined || packages[`${parent}/node_modules/${name}`] !== undefined)
        continue;
      packages[`node_modules/${name}`] = describe(name, version, entry);
      names.push(`${name} ${version}`);
    }
  }
  return names;
}

function describe(name: string, version: string, parent: Entry): Entry & Record<string, unknown> {
  const { os, cpu, musl } = PLATFORM.exec(name)?.groups ?? {};
  if (cpu === undefined)
    throw new Error(`cannot infer the platform of ${name}; check registry access and run "npm install"`);
  return {
    version,
    cpu: [PROCESSORS[cpu] ?? cpu],
    ...(parent.dev === true ? { dev: true } : {}),
    ...(musl === undefined ? {} : { libc: ['musl'] }),
    ...(parent.license === undefined ? {} : { license: parent.license }),
    optional: true,
    os: [os],
  };
}
