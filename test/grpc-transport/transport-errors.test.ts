import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Metadata, status } from '@grpc/grpc-js';
import { Hosts } from '../../src/client/connection/hosts.ts';
import { unreachableError } from '../../src/client/connection/retry-state.ts';
import {
  connectionError,
  connectTimeoutError,
  probeError,
  problemOfFailure,
  responseTimeoutError,
  summaryOfFailure,
} from '../../src/grpc-transport/index.ts';
import { errorFromStatus, statusOfUnsent } from '../../src/grpc-transport/status.ts';

const NODE = { address: 'a:1' };
const failure = (code: status, details: string) => errorFromStatus({ code, details, metadata: new Metadata() }, NODE);

test('the summary of a failed attempt has the time limit of the whole call', () => {
  const late = failure(status.DEADLINE_EXCEEDED, 'Deadline exceeded after 0.250s,remote_addr=a:1');
  assert.equal(late.message, 'a:1: no answer within 0.250 s');
  const unsent = failure(status.DEADLINE_EXCEEDED, 'Deadline exceeded after 0.250s,Waiting for LB pick');
  const errors = [late, unsent, probeError('a:1', late), connectTimeoutError('a:1', 5), responseTimeoutError('a:1', 5)];
  assert.deepEqual(
    errors.map((error) => summaryOfFailure(error, 900)),
    [
      'a:1: no answer within 900 ms',
      'no answer within 900 ms',
      'a:1 is not responding: a:1: no answer within 900 ms',
      "a:1 can't be reached within 900 ms",
      'a:1 has not answered within 900 ms',
    ],
  );
});

test('a connection failure is described without repeating the address, also in process', () => {
  const remote = failure(status.UNAVAILABLE, 'No connection established. Last error: Error: connect ECONNREFUSED');
  const local = errorFromStatus(statusOfUnsent(connectionError('a:1', 'connect ECONNREFUSED')), NODE);
  for (const error of [remote, local]) {
    assert.equal(error.message, "a:1: can't be reached: connect ECONNREFUSED");
    assert.equal(problemOfFailure(error), "can't be reached: connect ECONNREFUSED");
    assert.equal(summaryOfFailure(error, 900), 'connect ECONNREFUSED');
  }
});

test('the symptoms of a proxy that does not forward gRPC name that cause', () => {
  assert.match(failure(status.UNIMPLEMENTED, 'Received HTTP status code 404').message, /have it forward gRPC/);
  const alert = 'No connection established. Last error: tlsv1 alert no application protocol';
  assert.match(failure(status.UNAVAILABLE, alert).message, /a proxy without gRPC/);
  const timeout = connectTimeoutError('a:1', 5);
  assert.match(unreachableError(new Hosts('a:1', false), timeout, 5).message, /does the proxy forward gRPC/);
  assert.doesNotMatch(unreachableError(new Hosts('a:1'), timeout, 5).message, /proxy/);
});
