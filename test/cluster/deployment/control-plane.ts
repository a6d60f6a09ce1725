/** Runs etcd, the Kubernetes API server and its controllers on loopback. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';
import { PATH } from './programs.ts';

const CONTROLLERS = 'statefulset,job,disruption,serviceaccount,resourcequota,garbagecollector';
/** The controllers use the administrator's token, so this records only the requests of pods. */
const AUDIT_POLICY = {
  apiVersion: 'audit.k8s.io/v1',
  kind: 'Policy',
  omitStages: ['RequestReceived'],
  rules: [{ level: 'Request', userGroups: ['system:serviceaccounts'] }],
};

export class ControlPlane {
  private readonly folder = mkdtempSync(join(tmpdir(), 'flotilla-kubernetes-'));
  private readonly authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
  readonly ca = this.authority.certificate;
  private readonly token = randomUUID();
  private readonly agent = new Agent({ ca: this.ca, keepAlive: true });
  private readonly programs: CommandProcess[] = [];
  port = 0;

  async start(): Promise<void> {
    const [port, ...etcdPorts] = await freePorts(3);
    const [clients, peers] = etcdPorts.map((each) => `http://127.0.0.1:${each}`);
    this.port = port;
    const identity = this.authority.issueIdentity('kubernetes', ['127.0.0.1']);
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const accountKey = this.write('accounts.key', privateKey.export({ type: 'pkcs1', format: 'pem' }));
    this.launch('etcd', {
      'data-dir': join(this.folder, 'etcd'),
      'listen-client-urls': clients,
      'advertise-client-urls': clients,
      'listen-peer-urls': peers,
      'initial-advertise-peer-urls': peers,
      'initial-cluster': `default=${peers}`,
      'unsafe-no-fsync': true,
    });
    this.launch('kube-apiserver', {
      'etcd-servers': clients,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'secure-port': port,
      'tls-cert-file': this.write('server.crt', identity.certificate),
      'tls-private-key-file': this.write('server.key', identity.key),
      'token-auth-file': this.write('tokens.csv', `${this.token},admin,admin,system:masters\n`),
      'authorization-mode': 'RBAC',
      'endpoint-reconciler-type': 'none',
      'service-cluster-ip-range': '10.0.0.0/24',
      'service-account-issuer': `https://127.0.0.1:${port}`,
      'service-account-key-file': accountKey,
      'service-account-signing-key-file': accountKey,
      'audit-policy-file': this.write('audit-policy.json', JSON.stringify(AUDIT_POLICY)),
      'audit-log-path': this.write('audit.log', ''),
    });
    const state = () => this.programs.map(({ stderr }) => stderr.slice(-2000)).join('\n');
    const isReady = () => {
      assert.ok(!this.programs.some(({ exit }) => exit), `docs/internals/testing.md lists the programs:\n${state()}`);
      return this.send('GET', '/readyz').then(
        (response) => response.resume().statusCode === 200,
        () => false,
      );
    };
    await until('the API server is ready', isReady, { state, timeoutMs: 180_000 });
    const kubeconfig = this.kubeconfig('default');
    this.launch('kube-controller-manager', {
      kubeconfig,
      controllers: CONTROLLERS,
      'secure-port': 0,
      'leader-elect': false,
    });
  }

  async stop(): Promise<void> {
    this.agent.destroy();
    for (const program of this.programs) program.kill('SIGKILL');
    await Promise.all(this.programs.map(({ ended }) => ended));
    rmSync(this.folder, { recursive: true });
  }

  /** Runs shell commands in the checkout, in which `helm` and `kubectl` can reach only this API server. */
  shell(namespace: string, script: string): CommandProcess {
    const inherited = Object.keys(process.env).filter((name) => /^(HELM_|KUBE|XDG_)/.test(name));
    const unset = Object.fromEntries(inherited.map((name) => [name, undefined]));
    const env = { ...unset, PATH, HOME: this.folder, KUBECONFIG: this.kubeconfig(namespace) };
    return new CommandProcess('sh', ['-ec', script], { cwd: ROOT, env });
  }

  /** Calls the API as an administrator. An error has the HTTP status as its `code`. */
  async call(method: string, path: string, body?: object) {
    const response = await this.send(method, path, body);
    const result = await json(response);
    if (response.statusCode < 300) return result;
    throw Object.assign(new Error(`${method} ${path}: ${result.message}`), { code: response.statusCode });
  }

  /** Returns the audit events of the requests that the pods of a namespace have made. */
  requestsFrom(namespace: string) {
    const lines = readFileSync(join(this.folder, 'audit.log'), 'utf8').split('\n').slice(0, -1);
    const events = lines.map((line) => JSON.parse(line));
    return events.filter(({ user }) => user.groups.includes(`system:serviceaccounts:${namespace}`));
  }

  private send(method: string, path: string, body?: object) {
    const text = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.token}`,
      'content-type': method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json',
      'content-length': Buffer.byteLength(text),
    };
    const options = { host: '127.0.0.1', port: this.port, method, path, headers, agent: this.agent };
    return new Promise((resolve, reject) => request(options, resolve).on('error', reject).end(text));
  }

  private kubeconfig(namespace: string): string {
    const cluster = { server: `https://127.0.0.1:${this.port}`, 'certificate-authority-data': btoa(this.ca) };
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token: this.token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace } }],
      'current-context': 'test',
    };
    // A new file each time, because a running command may be reading the last one.
    return this.write(`kubeconfig-${randomUUID()}`, JSON.stringify(config));
  }

  private write(name: string, text: string): string {
    const path = join(this.folder, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  private launch(program: string, flags: object): void {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    this.programs.push(new CommandProcess(program, args, { cwd: this.folder, env: { PATH } }));
  }
}
