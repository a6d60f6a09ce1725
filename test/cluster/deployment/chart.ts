/** Renders the Helm chart and runs its containers as local processes. */
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { COMMAND, CommandProcess } from '../../support/processes/command-process.ts';
import { EXAMPLES, outputOf } from './programs.ts';

export const CHART = join(EXAMPLES, 'helm');
/** Switching to the pod's user requires root, and a checkout that other users can read. */
export const SWITCHES_USER =
  process.getuid() === 0 && spawnSync(process.execPath, [COMMAND, '-V'], { uid: 1000, gid: 1000 }).status === 0;

/** Returns the first object of each kind. */
export async function render(values) {
  const text = await outputOf('helm', 'template', 'shop', CHART, '--namespace', 'events', '--set', values);
  const objects = parseAllDocuments(text).map((document) => document.toJS());
  return Object.fromEntries(objects.reverse().map((object) => [object.kind, object]));
}

export const addressOf = (ordinal) => `127.0.0.${Number(ordinal) + 2}`;

/**
 * Prepares a pod's volumes as the kubelet does, and returns a function that runs a command in the pod. Mount paths are
 * mapped to a directory, and pod addresses to loopback addresses. `added` has the files and variables that Kubernetes
 * provides, with the files by volume name, and the entries of Secrets that are not `key`.
 */
export function createPod(folder, name, { containers: [container], volumes, securityContext }, key, added = {}) {
  const root = join(folder, name);
  const own = (path, mode) => {
    if (SWITCHES_USER) chownSync(path, 0, securityContext.fsGroup);
    chmodSync(path, mode);
  };
  for (const mount of container.volumeMounts) {
    const path = join(root, mount.mountPath);
    mkdirSync(join(path, 'lost+found'), { recursive: true });
    own(path, mount.readOnly ? 0o755 : 0o2775);
    for (const [file, text] of Object.entries(added.files?.[mount.name] ?? {})) writeFileSync(join(path, file), text);
    const { secret } = volumes.find((volume) => volume.name === mount.name) ?? {};
    for (const item of secret?.items ?? []) {
      rmSync(join(path, item.path), { force: true });
      writeFileSync(join(path, item.path), added.secrets?.[item.key] ?? readFileSync(key.path));
      own(join(path, item.path), secret.defaultMode);
    }
  }
  const env = {
    PATH: `${folder}:${process.env['PATH']}`,
    HOME: root,
    TINI_SUBREAPER: '1',
    NODE_EXTRA_CA_CERTS: '',
    ...added.env,
  };
  const local = (text) =>
    text
      .replace(/\$\((\w+)\)/g, (_, variable) => env[variable])
      .replace(/(?:shop-)?flotilla-(\d)\.(?:shop-)?flotilla-nodes\.[\w-]+\.svc\.cluster\.local/g, (_, n) =>
        addressOf(n),
      )
      .replace('0.0.0.0', addressOf(name.at(-1)))
      .replace(/(^|[=,])\//g, `$1${root}/`);
  for (const { name: variable, value, valueFrom } of container.env ?? [])
    env[variable] = valueFrom?.fieldRef.fieldPath === 'metadata.name' ? name : local(value);
  return ([program, ...args] = [...container.command, ...(container.args ?? [])]) =>
    new CommandProcess(program, args.map(local), {
      env,
      cwd: root,
      ...(SWITCHES_USER && { uid: securityContext.runAsUser }),
    });
}

/** Creates a directory for pods, with the commands of the image. The caller removes it. */
export function podFolder(command = COMMAND) {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-helm-'));
  chmodSync(folder, 0o755);
  writeFileSync(join(folder, 'flotilla'), `#!/bin/sh\nexec '${process.execPath}' '${command}' "$@"\n`, { mode: 0o755 });
  return folder;
}
