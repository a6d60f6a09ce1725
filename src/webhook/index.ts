/** Sends signed webhook requests, with limits on target addresses and connections. */

export { AddressGuard, type Network, parseNetwork } from './address-guard.js';
export { checkHeaders } from './custom-headers.js';
export { checkSecret, newSecret } from './signature.js';
export { WebhookSender } from './webhook-sender.js';
