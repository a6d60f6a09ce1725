// Varied JSON payloads: orders with random ids, names, amounts and free text.
import { randomBytes, randomInt, randomUUID } from 'node:crypto';

const pick = (list) => list[randomInt(list.length)];
const syllable = () => pick('bcdfghklmnprstvw') + pick('aeiou');
const WORDS = Array.from({ length: 2000 }, () => Array.from({ length: randomInt(1, 5) }, syllable).join(''));
/** As in natural text, a few words are much more frequent than the rest. */
const word = () => WORDS[Math.floor(WORDS.length ** Math.random()) - 1];

/** Returns a JSON document of exactly 512 bytes. */
export function orderJson() {
  const name = [pick(WORDS), pick(WORDS)];
  const item = () => ({ sku: `SKU-${randomInt(1e5)}`, quantity: randomInt(1, 9), price: randomInt(1e4) / 100 });
  const order = {
    orderId: randomUUID(),
    placedAt: new Date(1.7e12 + randomInt(1e9)).toISOString(),
    status: pick(['placed', 'paid', 'shipped', 'delivered', 'returned']),
    customer: { id: randomInt(1e7), name: name.join(' '), email: `${name.join('.')}@example.com` },
    address: { street: `${randomInt(300)} ${pick(WORDS)} Street`, city: word(), zip: String(randomInt(1e4, 1e5)) },
    currency: pick(['EUR', 'USD', 'GBP']),
    items: Array.from({ length: randomInt(2, 4) }, item),
    note: '',
  };
  const room = 512 - JSON.stringify(order).length;
  while (order.note.length < room) order.note += `${word()} `;
  return JSON.stringify({ ...order, note: order.note.slice(0, room) });
}

export const PAYLOADS = { json: () => Buffer.from(orderJson()), random: () => randomBytes(512) };
