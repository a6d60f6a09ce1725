/** Sends signed webhook requests, with limits on target addresses and connections. */

export { AddressGuard, type Network, parseNetwork } from './address-guard.ts';
export { checkHeaders } from './custom-headers.ts';
export { checkSecret, newSecret } from './signature.ts';
export { WebhookSender } from './webhook-sender.ts';
