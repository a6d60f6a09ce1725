import { FlotillaClient } from 'flotilla/client';
import { InputError } from '../../shared/http.mjs';
import { requireText, serveSite } from '../site.mjs';

/** @param {import('../site.mjs').Config} config */
export function startReader({ port, flotilla, topics }) {
  const client = new FlotillaClient(flotilla);
  const glob = topics.flatMap((topic) => [`/news/${topic}`, `/news/${topic}/comments`]);

  return serveSite({
    port,
    topics,
    path: '/news',
    page: new URL('page.html', import.meta.url),

    // The cluster applies the filter, so other topics never reach the reader.
    follow: (options) => client.tail({ glob, ...options }),

    // respond() makes the article the comment's parent.
    async submit({ articleId, author, text }) {
      const data = requireText({ author, text });
      const article = await client.get(articleId);
      if (article.type !== 'article') throw new InputError(`event ${articleId} is not an article`);
      await client.respond(article, [{ namespace: `${article.namespace}/comments`, type: 'comment', data }]);
    },
  });
}
