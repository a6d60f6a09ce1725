/** The stores that can run the service, and the loads that each is measured with. */

/** Loads that share a deployment run in this order, because workers and projections keep running after their load. */
export const LOADS = ['load', 'command', 'recommended', 'job', 'application'] as const;
export type Load = (typeof LOADS)[number];

export const STORE_NAMES = ['flotilla', 'against', 'postgres', 'graphile', 'bullmq'] as const;
export type StoreName = (typeof STORE_NAMES)[number];

interface Store {
  readonly title: string;
  readonly loads: readonly Load[];
  /** The distance of its three ports from `--port`. */
  readonly portOffset: number;
}

export const STORES: Readonly<Record<StoreName, Store>> = {
  flotilla: { title: 'Flotilla', loads: LOADS, portOffset: 0 },
  against: { title: 'The other checkout', loads: LOADS, portOffset: 3 },
  postgres: { title: 'PostgreSQL', loads: ['load', 'command', 'recommended', 'application'], portOffset: 10 },
  graphile: { title: 'Graphile Worker', loads: ['job', 'application'], portOffset: 13 },
  bullmq: { title: 'BullMQ', loads: ['job'], portOffset: 16 },
};

export const isFlotilla = (store: StoreName): boolean => store === 'flotilla' || store === 'against';
