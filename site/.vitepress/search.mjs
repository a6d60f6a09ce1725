/**
 * The search runs in the browser, on an index that is part of the site. VitePress sends these functions to the browser
 * as source text, so they cannot refer to anything outside themselves.
 */
export const SEARCH = {
  provider: 'local',
  options: {
    detailedView: true,
    miniSearch: {
      options: {
        /** A name such as `--max-deliveries` or `OUTCOME_UNKNOWN` is a term too, besides its words. */
        tokenize(html) {
          const text = html.replace(/&#?\w+;/g, ' ');
          return [...(text.match(/[\p{L}\d]+/gu) ?? []), ...(text.match(/\b[a-z]+([-_][a-z]+)+/gi) ?? [])];
        },
        /** Drops filler words and word endings, so that "erase a customer" finds "Erasing" and "customers". */
        processTerm(term) {
          const word = term.toLowerCase();
          if (/^(an?|the|s|to|of|in|on|for|how|do|i|my|is|and)$/.test(word)) return null;
          return word.replace(/(?<=..)ie[sd]$/, 'y').replace(/(?<=...)(ing|e[sd]?|(?<!s)s)$/, '');
        },
      },
      searchOptions: {
        boost: { title: 4, titles: 2, text: 1 },
        boostTerm: (term) => (/[-_]/.test(term) ? 10 : 1),
        fuzzy: (term) => (term.length > 5 ? 0.2 : false),
        /** Ranks the manual above generated references and design notes. */
        boostDocument: (id) =>
          /\/(typescript|http|adr|internals|from)\/|\/(protocol|CHANGELOG|CONTRIBUTING|contents)\.html/.test(id)
            ? 0.3
            : 1,
      },
    },
  },
};
