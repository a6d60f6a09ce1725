/** The sets of consumers that are compared. Each has a stream of the same name. */

/** Commands append each kind of event in turn. */
export const KINDS = 50;

interface Shape {
  readonly projections: number;
  readonly groups: number;
  /** The glob of the projection and of the consumer group with this number. */
  readonly globOf: (at: number) => string;
  /** The number of handler calls per command. */
  readonly deliveries: number;
}

const unused = (at: number): string => `/invoices/*/kind${at}`;

export const SHAPES = {
  none: { projections: 0, groups: 0, globOf: unused, deliveries: 0 },
  '10-get-all': { projections: 5, groups: 5, globOf: () => '/orders/**', deliveries: 10 },
  '100-get-one-kind': { projections: KINDS, groups: KINDS, globOf: (at) => `/orders/*/kind${at}`, deliveries: 2 },
  '100-get-nothing': { projections: 50, groups: 50, globOf: unused, deliveries: 0 },
  // A stream can have at most 256 projections.
  '1000-get-nothing': { projections: 250, groups: 750, globOf: unused, deliveries: 0 },
} satisfies Record<string, Shape>;

export type ShapeName = keyof typeof SHAPES;
