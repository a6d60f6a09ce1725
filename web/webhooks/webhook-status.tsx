import type { VNode } from 'preact';
import type { Webhook } from '../api/types.js';
import { FailingStatus } from '../groups/progress.js';
import { Status } from '../ui/layout.js';

export function WebhookStatus({ webhook }: { webhook: Webhook }): VNode {
  if (webhook.pausedFor) return <Status tone="warning" label="Paused" />;
  return webhook.failing > 0 ? <FailingStatus count={webhook.failing} /> : <Status tone="good" label="Active" />;
}
