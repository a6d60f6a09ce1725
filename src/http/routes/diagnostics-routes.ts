import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import { declaredFields } from '../openapi/response-types.ts';
import type { Schema } from '../openapi/schema.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

const FINDING = {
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
} as const satisfies Schema;

export function diagnosticsRoutes({ diagnostics }: Service): Route[] {
  const description = 'how long an event may wait for a consumer group or projection (default: 60000)';
  return [
    apiRoute(
      'GET',
      '/v1/diagnostics',
      OPERATIONS.getDiagnostics,
      {
        summary: 'Check the health of the cluster',
        query: { stalledAfterMs: { type: 'integer', minimum: 1, maximum: Number.MAX_SAFE_INTEGER, description } },
        response: {
          type: 'object',
          properties: { findings: { type: 'array', items: FINDING } },
          required: ['findings'],
        },
      },
      async ({ caller }, query) => ({
        findings: (await diagnostics.diagnose(caller, query)).findings.map((finding) =>
          declaredFields(FINDING, finding),
        ),
      }),
    ),
  ];
}
