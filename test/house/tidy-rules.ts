import { readdirSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, extname, join } from 'node:path';

/** A rule violation, as one line with its location and description. */
export type Finding = string;

const COLUMNS_MAX = 120;
const VAGUE_NAMES = /^(utils?|helpers?|commons?|managers?|misc|stuff)$|[-.](utils?|helpers?|manager)$/;
const CODE = new Set(['.ts', '.tsx', '.mjs', '.cjs', '.js']);
const UNTRACKED = new Set(['node_modules', 'dist', '.git', '.setup', '.flotilla', 'coverage']);
const GENERATED = /^(src\/codecs|web)\/gen\//;

/** Lists all files relative to `root`, except dependencies, build output and generated code. */
export function houseFiles(root: string): string[] {
  const below = (folder: string): string[] =>
    readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
      const path = folder === '' ? entry.name : `${folder}/${entry.name}`;
      if (UNTRACKED.has(entry.name) || entry.name.endsWith('.tgz')) return [];
      if (entry.isDirectory()) return below(path);
      return entry.isFile() ? [path] : [];
    });
  return below('').filter((path) => !GENERATED.test(path));
}

/** Finds overlong lines. The formatter wraps code, but not comments or string literals. */
export function wideLines(root: string): Finding[] {
  return codeFiles(root).flatMap((path) =>
    read(root, path)
      .split('\n')
      .flatMap((line, position) =>
        [...line].length > COLUMNS_MAX ? [`${path}:${position + 1} is wider than ${COLUMNS_MAX} characters`] : [],
      ),
  );
}

export function vagueNames(root: string): Finding[] {
  return houseFiles(root).flatMap((path) => {
    const parts = path.split('/');
    const last = basename(path, extname(path)).replace(/\.(test|d)$/, '');
    const vague = [...parts.slice(0, -1), last].find((part) => VAGUE_NAMES.test(part));
    return vague === undefined ? [] : [`${path}: "${vague}" is too vague; name it after its purpose`];
  });
}

export function foldersWithoutEntry(root: string): Finding[] {
  const files = new Set(houseFiles(root));
  const folders = new Set([...files].flatMap((path) => /^src\/[^/]+(?=\/)/.exec(path)?.[0] ?? []));
  return [...folders].filter((folder) => !files.has(`${folder}/index.ts`)).map((folder) => `${folder} has no index.ts`);
}

export function unrunTests(root: string): Finding[] {
  const marks = /\b(?:test|it|describe|suite|t|context)\.(?:only|skip|todo)\b|\b(?:only|skip|todo): *(?:true|['"`])/;
  return matches(
    root,
    (path) => path.startsWith('test/') && path.endsWith('.test.ts'),
    marks,
    'a skipped or exclusive test',
  );
}

/** fast-check reports a failure through its promise, and the linter allows floating promises in tests. */
export function unawaitedProperties(root: string): Finding[] {
  return matches(root, (path) => path.startsWith('test/'), /(?<!await )\bfc\.assert\(/, 'a property without await');
}

export function postponedWork(root: string): Finding[] {
  const marks = /\b(?:TODO|FIXME|XXX|HACK)\b|@ts-(?:ignore|nocheck)/;
  return matches(
    root,
    (path) => /^(src|cli|web|scripts|cluster-examples)\//.test(path),
    marks,
    'postponed work belongs in an issue',
  );
}

/** Each reports the same rejection in another way. Rethrowing it too would end the host of an embedded store. */
const REPORTED_ELSEWHERE = new Set([
  'src/http/websocket/socket-session.ts',
  'src/node/embedded/store.ts',
  'src/peer/inbound-streams.ts',
  'src/peer/outbound-streams.ts',
  'src/grpc-transport/client-call.ts',
  'src/service/consumers/group-member.ts',
  'src/service/read/read-request.ts',
  'src/sim/simulation.ts',
  'src/storage/log/segmented-log.ts',
  'src/storage/storage.ts',
  'src/stream/event-index/tree/index-tree.ts',
]);

export function hiddenAssertions(root: string): Finding[] {
  return matches(
    root,
    (path) => /^src\/(?!client\/)/.test(path) && !REPORTED_ELSEWHERE.has(path),
    /\.catch\(\(\) => (?:undefined|\{\})\)/,
    'it would hide a failed assertion; use ignoreFailure',
  );
}

/** Finds absolute paths of the local checkout and host names of package registries. */
export function tracesOfWorkplace(root: string): Finding[] {
  const around = dirname(root);
  const shared = ['/', '/home', '/root', '/tmp', '/Users', tmpdir(), dirname(tmpdir())];
  const places = [`${root}/`, ...(shared.includes(around) ? [] : [`${around}/`])];
  const marks = new RegExp([...places.map(literally), 'registry\\.[a-z]+js\\.'].join('|'));
  return matches(root, () => true, marks, 'a path or registry host that is specific to this machine');
}

/** Finds shell syntax in npm scripts other than `&&`, which is the only operator that works in every shell. */
export function shellSyntax(scripts: Readonly<Record<string, string>>): Finding[] {
  return Object.entries(scripts).flatMap(([name, script]) => {
    const found = /[^\w\s./:@=-]/.exec(script.replaceAll(' && ', ' '));
    return found === null ? [] : [`script "${name}" uses ${found[0]}, which not every shell understands`];
  });
}

function matches(root: string, where: (path: string) => boolean, marks: RegExp, why: string): Finding[] {
  return houseFiles(root)
    .filter((path) => where(path) && statSync(join(root, path)).size < 1_000_000)
    .flatMap((path) =>
      read(root, path)
        .split('\n')
        .flatMap((line, position) => {
          const found = marks.exec(line);
          return found === null ? [] : [`${path}:${position + 1}: ${found[0].trim()}: ${why}`];
        }),
    );
}

/** The fixtures are left out, because they stay as their release wrote them. */
export function codeFiles(root: string): string[] {
  return houseFiles(root).filter((path) => CODE.has(extname(path)) && !path.startsWith('test/fixtures/'));
}

export function read(root: string, path: string): string {
  return readFileSync(join(root, path), 'utf8');
}

function literally(text: string): string {
  return text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
}
