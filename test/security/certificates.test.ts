import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { NODE_NAME } from '../../src/grpc-transport/index.ts';
import { CertificateAuthority, ClusterKey } from '../../src/security/index.ts';

const key = ClusterKey.generate();
const authority = new CertificateAuthority(key.authorityKey);
const certificateOf = (hosts: readonly string[]): X509Certificate =>
  new X509Certificate(authority.issueIdentity('actor 1', hosts).certificate);

test('a CA derived from the same cluster key verifies a node certificate, and a CA from another key does not', () => {
  const same = new X509Certificate(new CertificateAuthority(ClusterKey.parse(key.text).authorityKey).certificate);
  const foreign = new X509Certificate(new CertificateAuthority(ClusterKey.generate().authorityKey).certificate);
  const node = certificateOf([]);
  assert.ok(node.checkIssued(same) && node.verify(same.publicKey));
  assert.ok(!node.checkIssued(foreign) && !node.verify(foreign.publicKey));
  assert.ok(same.ca && !node.ca);
});

test('a certificate lists all hosts of its node and the name shared by all nodes', () => {
  const node = certificateOf(['node1.example', '10.0.0.7', '::1']);
  for (const host of [NODE_NAME, 'node1.example']) assert.equal(node.checkHost(host), host);
  for (const address of ['10.0.0.7', '::1']) assert.ok(node.checkIP(address) !== undefined, address);
  assert.equal(node.checkHost('node2.example'), undefined);
  assert.equal(node.checkIP('10.0.0.8'), undefined);
});

test('a certificate is backdated to tolerate clock skew and is valid for two years', () => {
  const now = new Date('2026-12-01T12:00:00Z');
  const node = new X509Certificate(authority.issueIdentity('actor 1', [], now).certificate);
  assert.equal(new Date(node.validFrom).toISOString(), '2026-11-29T12:00:00.000Z');
  const days = (new Date(node.validTo).getTime() - now.getTime()) / 86_400_000;
  assert.ok(days > 730 && days < 825, `${days} days`);
});
