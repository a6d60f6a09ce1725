import type { VNode } from 'preact';
import type { Webhook } from '../api/types.js';
import { Status } from '../ui/layout.js';

export function WebhookStatus({ webhook }: { webhook: Webhook }): VNode {
  return webhook.pausedFor ? <Status tone="warning" label="Paused" /> : <Status tone="good" label="Active" />;
}
