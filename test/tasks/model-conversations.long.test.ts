import { test } from 'node:test';
import { scaled } from '../support/scale.ts';
import { LIMIT_NAMES, runConversations } from './model-conversations.ts';

for (let seed = 1; seed <= scaled(3, 60); seed++) {
  const limit = LIMIT_NAMES[seed % LIMIT_NAMES.length];
  test(`chats handle each message once through random faults (${limit}, seed ${seed})`, async (context) => {
    context.diagnostic(await runConversations(seed, limit));
  });
}
