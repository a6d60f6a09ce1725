import { BASE_URL, token } from './client.ts';

interface CurlOptions {
  readonly query?: object;
  readonly body?: object;
  readonly follow?: boolean;
}

const quote = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

/** A command for a POSIX shell. It refers to the credential by an environment variable. */
export function curl(path: string, { query = {}, body, follow }: CurlOptions = {}): string {
  const url = new URL(BASE_URL + path);
  for (const [name, values] of Object.entries(query))
    for (const value of [values ?? []].flat()) url.searchParams.append(name, String(value));
  return [
    `curl ${quote(url.href)}`,
    token.value && '-H "Authorization: Bearer $FLOTILLA_CLIENT_TOKEN"',
    follow && "-N -H 'Accept: text/event-stream'",
    body && "-H 'Content-Type: application/json'",
    body && `-d ${quote(JSON.stringify(body))}`,
  ]
    .filter(Boolean)
    .join(' \\\n  ');
}
