/** Starts real S3-compatible servers on loopback, with static credentials. See docs/internals/testing.md. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { devNull, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { freePortRange } from './processes/free-ports.ts';
import { until } from './until.ts';

export const S3_SERVERS = ['seaweedfs', 'rclone'] as const;

export interface S3Server {
  /** A prefix in an empty bucket. */
  readonly url: string;
  readonly env: Readonly<Record<string, string>>;
  stop(): Promise<void>;
}

const ACCESS_KEY = 'test-access-key';
const SECRET_KEY = 'test-secret-key';

/** Overrides every variable that could lead a request away from loopback. */
export function loopbackVariables(port: number): Record<string, string> {
  return {
    AWS_ACCESS_KEY_ID: ACCESS_KEY,
    AWS_SECRET_ACCESS_KEY: SECRET_KEY,
    AWS_SESSION_TOKEN: '',
    AWS_REGION: 'us-east-1',
    AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
    AWS_ENDPOINT_URL_S3: '',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_PROFILE: '',
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
    AWS_WEB_IDENTITY_TOKEN_FILE: '',
    AWS_CONTAINER_CREDENTIALS_FULL_URI: '',
    AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: '',
  };
}

/** Returns a function that sets variables of this process until the test ends. */
export function variableSetter(context: TestContext): (variables: Readonly<Record<string, string>>) => void {
  const original = process.env;
  context.after(() => {
    process.env = original;
  });
  return (variables) => {
    process.env = { ...original, ...variables };
  };
}

/** With `kept`, the objects stay in that folder after the server stops. */
export async function startS3(
  kind: (typeof S3_SERVERS)[number],
  kept?: { readonly folder: string; readonly port: number },
): Promise<S3Server> {
  const program = resolve(process.env['S3_BIN'] ?? '.setup/s3/bin', kind === 'rclone' ? 'rclone' : 'weed');
  if (!existsSync(program)) throw new Error(`${program} is missing; install it as .ci/run does, or set S3_BIN`);
  const folder = kept?.folder ?? mkdtempSync(join(tmpdir(), 'flotilla-s3-'));
  mkdirSync(join(folder, 'data'), { recursive: true });
  const port = kept?.port ?? (await freePortRange(8));
  const child = spawn(program, kind === 'rclone' ? rcloneArguments(port) : weedArguments(folder, port), {
    cwd: folder,
    env: { HOME: folder, TMPDIR: folder, AWS_EC2_METADATA_DISABLED: 'true' },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let log = '';
  child.stderr.on('data', (chunk: Buffer) => {
    log = (log + chunk.toString()).slice(-4000);
  });
  const remove = (): void => {
    child.kill('SIGKILL');
    if (kept === undefined) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  };
  process.once('exit', remove);
  const stop = async (): Promise<void> => {
    if (child.kill('SIGKILL')) await once(child, 'exit');
    process.off('exit', remove);
    remove();
  };
  try {
    await until(`${kind} accepts objects`, () => createBucket(port).catch(() => false), { state: () => log });
  } catch (error) {
    await stop();
    throw error;
  }
  return { url: 's3://backups/shop', env: loopbackVariables(port), stop };
}

async function createBucket(port: number): Promise<boolean> {
  const credentials = { accessKeyId: ACCESS_KEY, secretAccessKey: SECRET_KEY };
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true';
  const { S3 } = await import('@aws-sdk/client-s3');
  const endpoint = `http://127.0.0.1:${port}`;
  const client = new S3({ credentials, endpoint, forcePathStyle: true, region: 'us-east-1', maxAttempts: 1 });
  try {
    // A kept folder already has the bucket.
    await client.createBucket({ Bucket: 'backups' }).catch(() => undefined);
    await client.putObject({ Bucket: 'backups', Key: 'ready', Body: 'ready' });
    return true;
  } finally {
    client.destroy();
  }
}

function rcloneArguments(port: number): string[] {
  return ['serve', 's3', 'data', `--addr=127.0.0.1:${port}`, `--auth-key=${ACCESS_KEY},${SECRET_KEY}`];
}

function weedArguments(folder: string, port: number): string[] {
  const credentials = [{ accessKey: ACCESS_KEY, secretKey: SECRET_KEY }];
  const identities = [{ name: 'test', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
  writeFileSync(join(folder, 's3.json'), JSON.stringify({ identities }));
  return [
    ...['server', '-s3', '-s3.config=s3.json', `-dir=${join(folder, 'data')}`, '-ip=127.0.0.1', '-ip.bind=127.0.0.1'],
    ...['-master.telemetry=false', '-master.peers=none', '-s3.port.iceberg=0'],
    ...['-master.volumeSizeLimitMB=256', '-volume.max=64', '-volume.minFreeSpace=0'],
    ...['s3', 'filer'].map((part) => `-${part}.localSocket=${join(folder, `${part}.sock`)}`),
    ...['s3', 'master', 'volume', 'filer'].flatMap((part, at) => [
      `-${part}.port=${port + 2 * at}`,
      `-${part}.port.grpc=${port + 2 * at + 1}`,
    ]),
  ];
}
