import { LIMITS } from '../../../src/base/index.ts';
import { ReadResources, Service, type ServiceOptions } from '../../../src/service/index.ts';

/** Returns a stub that throws on any use, to prove that nothing is accessed before authorization. */
function untouchable<Type extends object>(name: string): Type {
  const proxy = new Proxy(() => undefined, {
    get: (_, key) => {
      throw new Error(`${name}.${String(key)} was accessed before the caller was authorized`);
    },
    apply: () => {
      throw new Error(`${name} was called before the caller was authorized`);
    },
  });
  UNTOUCHABLE.add(proxy);
  return proxy as unknown as Type;
}

const UNTOUCHABLE = new Set<unknown>();

export function isUntouchable(value: unknown): boolean {
  return UNTOUCHABLE.has(value);
}

/** Returns a service whose dependencies all throw, so it can only reject calls. */
export function stubService(): Service {
  const options: Omit<ServiceOptions, 'readResources'> = {
    streams: untouchable('streams'),
    limits: { eventDataBytes: LIMITS.eventDataBytes },
    metrics: untouchable('metrics'),
    space: untouchable('space'),
    storage: untouchable('storage'),
    view: untouchable('view'),
    fetchNodeStatus: untouchable('fetchNodeStatus'),
    reports: untouchable('reports'),
    relay: untouchable('relay'),
    tokens: untouchable('tokens'),
  };
  return new Service({ ...options, readResources: new ReadResources() });
}
