import type { Service } from '../../service/index.js';
import type { Schema } from '../openapi/schema.js';
import { apiRoute, json, type Route } from './route.js';

const FINDING: Schema = {
  type: 'object',
  properties: {
    check: { type: 'string', description: 'name of the check, such as quorum' },
    severity: { type: 'string', enum: ['warning', 'failure'] },
    node: { type: 'integer', description: 'actor id of the affected node' },
    stream: { type: 'string' },
    evidence: { type: 'string' },
    command: { type: 'string', description: 'shell command to run next' },
  },
  required: ['check', 'severity', 'evidence', 'command'],
};

export function diagnosticsRoutes({ diagnostics }: Service): Route[] {
  const description = 'how long an event may wait for a consumer group or projection (default: 60000)';
  return [
    apiRoute(
      'GET',
      '/v1/diagnostics',
      {
        call: 'DiagnosticsService/GetDiagnostics',
        summary: 'Check the health of the cluster',
        query: { stalledAfterMs: { type: 'integer', minimum: 1, maximum: Number.MAX_SAFE_INTEGER, description } },
        answer: { type: 'object', properties: { findings: { type: 'array', items: FINDING } }, required: ['findings'] },
      },
      async ({ caller }, query) => json(200, { findings: (await diagnostics.diagnose(caller, query)).findings }),
    ),
  ];
}
