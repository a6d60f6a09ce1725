/** The part of the Kubernetes API that the chart's rollout uses, over pods that a test starts and stops. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { json } from 'node:stream/consumers';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.js';

const ROUTE = /^\/(?:api|apis\/(\w+))\/v1\/namespaces\/events\/(\w+)(?:\/([\w-]+))?(\/eviction)?(?:\?|$)/;

/**
 * Each pod has `name`, `uid`, `revision`, `isRunning` and `isTerminating`. A running pod counts as ready at once and no
 * disruption budget applies, so only the rollout's own check protects the majority.
 */
export async function serveKubernetesApi({ StatefulSet, Role }, { pods, revision, onRemove }) {
  const authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
  const identity = authority.issueIdentity('kubernetes', ['127.0.0.1']);
  const token = randomUUID();
  const failures = [];
  const answer = async (request) => {
    const [, group = '', kind, name, eviction = ''] = ROUTE.exec(request.url);
    const verb = { GET: name === undefined ? 'list' : 'get', POST: 'create', DELETE: 'delete' }[request.method];
    const isAllowed = ({ apiGroups, resources, verbs, resourceNames = [name] }) =>
      apiGroups.includes(group) &&
      resources.includes(kind + eviction) &&
      verbs.includes(verb) &&
      resourceNames.includes(name);
    assert.equal(request.headers.authorization, `Bearer ${token}`);
    assert.ok(Role.rules.some(isAllowed), `the Role does not allow ${request.method} ${request.url}`);
    if (verb === 'get')
      return {
        ...StatefulSet,
        metadata: { generation: 2 },
        status: { observedGeneration: 2, updateRevision: revision },
      };
    if (verb === 'list') return { items: pods.map(podObject) };
    const body = await json(request);
    const pod = pods.find((each) => each.name === name);
    assert.equal((body.deleteOptions ?? body).preconditions.uid, pod.uid);
    onRemove(pod, eviction === '' ? 'deleted' : 'evicted');
    return {};
  };
  const server = createServer({ key: identity.key, cert: identity.certificate }, (request, response) =>
    answer(request).then(
      (result) => response.end(JSON.stringify(result)),
      (error) => {
        failures.push(error);
        response.writeHead(403).end(JSON.stringify({ message: error.message }));
      },
    ),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    failures,
    files: { token, 'ca.crt': authority.certificate },
    env: { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: String(server.address().port) },
    close: () => server.close().closeAllConnections(),
  };
}

function podObject({ name, uid, revision, isRunning, isTerminating }) {
  return {
    metadata: {
      name,
      uid,
      labels: { 'controller-revision-hash': revision },
      ...(isTerminating && { deletionTimestamp: new Date().toISOString() }),
    },
    status: {
      containerStatuses: [{ name: 'flotilla', state: isRunning ? { running: {} } : { waiting: {} } }],
      conditions: [{ type: 'Ready', status: isRunning ? 'True' : 'False' }],
    },
  };
}
