import { FlotillaClient } from 'flotilla/client';
import { InputError } from '../../shared/http.mjs';
import { requireText, serveSite } from '../site.mjs';

/** @param {import('../site.mjs').Config} config */
export async function startPublisher({ port, flotilla, topics }) {
  const client = new FlotillaClient(flotilla);
  await client.createStream(flotilla.stream).catch((error) => {
    if (error.code !== 'ALREADY_EXISTS') throw error;
  });

  return serveSite({
    port,
    topics,
    path: '/comments',
    page: new URL('page.html', import.meta.url),

    // One glob covers all articles and their comments.
    follow: (options) => client.tail({ glob: '/news/**', ...options }),

    // This resolves when a majority of the nodes has the article on disk.
    submit({ topic, title, text }) {
      if (!topics.includes(topic)) throw new InputError(`topic must be one of ${topics.join(', ')}`);
      const data = { topic, ...requireText({ title, text }) };
      return client.produce({ namespace: `/news/${topic}`, type: 'article', data });
    },
  });
}
