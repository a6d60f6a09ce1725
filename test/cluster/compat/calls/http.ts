import assert from 'node:assert/strict';

export async function get<Result>(url: string): Promise<Result> {
  return await resultOf(await fetch(url));
}

export async function post<Result>(url: string, body: unknown): Promise<Result> {
  const headers = { 'content-type': 'application/json' };
  return await resultOf(await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) }));
}

async function resultOf<Result>(response: Response): Promise<Result> {
  const text = await response.text();
  assert.ok(response.ok, `${response.url}: ${text}`);
  return JSON.parse(text);
}
