import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { resolveConfig } from '../../src/node/config/index.ts';
import { CertificateAuthority, ClusterKey } from '../../src/security/index.ts';

test('rejects an unusable certificate at startup and names the option and the file', async () => {
  const key = ClusterKey.generate();
  const authority = new CertificateAuthority(key.authorityKey);
  const [own, other] = [authority.issueIdentity('own', ['a']), authority.issueIdentity('other', ['a'])];
  const files: Readonly<Record<string, string>> = {
    'cluster.key': key.text,
    'own.pem': own.certificate,
    'own.key': own.key,
    'cut.pem': own.certificate + other.certificate.slice(0, 200),
    'other.key': other.key,
  };
  const problemsOf = async (certificate?: string, keyFile?: string, clusterKey = 'cluster.key'): Promise<string> => {
    const flags = {
      ...(certificate === undefined ? {} : { 'tls-cert': certificate }),
      ...(keyFile === undefined ? {} : { 'tls-key': keyFile }),
      ...(clusterKey === '' ? {} : { 'cluster-key': [clusterKey] }),
    };
    const readFile = (path: string): string => {
      const text = files[path];
      if (text === undefined) throw new Error('ENOENT: no such file');
      return text;
    };
    const resolution = await resolveConfig({ flags, env: {}, readFile });
    return 'problems' in resolution ? resolution.problems.join('\n') : '';
  };
  assert.equal(await problemsOf('own.pem', 'own.key'), '');
  assert.match(await problemsOf('own.pem'), /^--tls-cert: .*add --tls-key FILE$/);
  assert.match(await problemsOf(undefined, 'own.key'), /^--tls-key: .*add --tls-cert FILE$/);
  assert.match(await problemsOf('own.pem', 'own.key', ''), /^--tls-cert: .*add --cluster-key FILE$/);
  assert.match(await problemsOf('none.pem', 'own.key'), /^--tls-cert: none\.pem: ENOENT/);
  assert.match(await problemsOf('own.pem', 'none.key'), /^--tls-key: none\.key: ENOENT/);
  assert.match(await problemsOf('own.key', 'own.key'), /^--tls-cert: own\.key: /);
  assert.match(await problemsOf('own.pem', 'own.pem'), /^--tls-key: own\.pem: /);
  assert.match(await problemsOf('own.pem', 'other.key'), /^--tls-key: other\.key: the key does not match .* own\.pem$/);
  assert.match(await problemsOf('cut.pem', 'own.key'), /^--tls-cert: cut\.pem: /);
  assert.equal(await problemsOf(own.certificate, own.key.replaceAll('\n', '\\n')), '');
  assert.equal(
    await problemsOf(own.certificate, other.key),
    '--tls-key: the key does not match the certificate in the PEM text',
  );
});

test('a certificate outside its validity causes a warning at startup, and is refused by a reload', async () => {
  const key = ClusterKey.generate();
  for (const [issued, problem] of [
    ['2020-01-01', /has expired: .*2022/],
    ['2100-01-01', /not valid before .*2099/],
  ] as const) {
    const own = new CertificateAuthority(key.authorityKey).issueIdentity('own', ['a'], new Date(issued));
    const flags = { 'cluster-key': key.text, 'tls-cert': own.certificate, 'tls-key': own.key };
    const resolution = await resolveConfig({ flags, env: {}, readFile: assert.fail });
    assert.ok('config' in resolution, inspect(resolution));
    assert.match(resolution.config.warnings.join(), problem);
    assert.throws(() => resolution.config.ownCertificate?.read(), problem);
    assert.doesNotMatch(inspect(resolution, { depth: null }), /PRIVATE KEY/);
  }
});
