import { LIMITS } from '../../src/base/index.ts';
import type { Settings } from '../io/options.ts';

export function actorOf(settings: Settings, text: string): number {
  const actor = Number(text);
  if (/^\d{1,5}$/.test(text) && actor >= 1 && actor <= LIMITS.actorIdMax) return actor;
  return settings.fail(`actor ${JSON.stringify(text)} is not a valid actor id; use 1 to ${LIMITS.actorIdMax}`);
}
