import type { Finding } from '../../base/index.ts';
import type * as proto from './proto.ts';

export function findingToProto({ severity, node = 0, stream = '', ...finding }: Finding): proto.Finding {
  return { ...finding, failure: severity === 'failure', node, stream };
}

export function findingFromProto({ check, failure, node, stream, evidence, command }: proto.Finding): Finding {
  const subject = { ...(node !== 0 && { node }), ...(stream !== '' && { stream }) };
  return { check, severity: failure ? 'failure' : 'warning', ...subject, evidence, command };
}
