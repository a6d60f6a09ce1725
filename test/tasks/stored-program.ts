/** The types of a step's results. The compiler must report no error. */
import type { Steps, Stored } from '../../src/client/index.ts';

type IsSame<One, Other> = (<T>() => T extends One ? 1 : 2) extends <T>() => T extends Other ? 1 : 2 ? true : false;

/** Compiles only if a value of the first type comes back as exactly the second. */
declare function storedAs<Value, Expected>(
  ...mismatch: IsSame<Stored<Value>, Expected> extends true ? [] : [never]
): void;

interface Row {
  readonly id: bigint;
  createdAt: Date;
  note?: string;
  photo: Buffer | null;
}

interface Tree {
  at: Date;
  children: Tree[];
}

declare class Customer {
  id: number;
  since: Date;
  private secret: string;
  onChange: () => void;
  greet(): string;
}

declare class Money {
  cents: bigint;
  toJSON(): { amount: string; at: Date };
}

type PlainCustomer = { id: number; since: Date };
type CustomerId = string & { readonly brand: 'customer' };

storedAs<'paid' | 7 | boolean | null | undefined, 'paid' | 7 | boolean | null | undefined>();
storedAs<void, void>();
storedAs<unknown, unknown>();
storedAs<never, never>();
storedAs<CustomerId, CustomerId>();
storedAs<Date | bigint, Date | bigint>();
storedAs<Uint8Array, Uint8Array>();
storedAs<Buffer, Buffer>();
storedAs<ArrayBuffer, ArrayBuffer>();
storedAs<Float32Array, Float32Array>();
storedAs<Row, { readonly id: bigint; createdAt: Date; note?: string; photo: Buffer | null }>();
storedAs<Record<string, Date>, { [key: string]: Date }>();

storedAs<Customer, PlainCustomer>();
storedAs<Customer | undefined, PlainCustomer | undefined>();
storedAs<Money, { amount: string; at: Date }>();
storedAs<URL, string>();
storedAs<() => number, undefined>();

storedAs<Customer[], PlainCustomer[]>();
storedAs<readonly [Date, URL], readonly [Date, string]>();
storedAs<ReadonlySet<URL>, Set<string>>();
storedAs<Map<bigint, Set<Customer>>, Map<bigint, Set<PlainCustomer>>>();

// @ts-expect-error the check can fail
storedAs<Customer, Customer>();

export async function handler(step: Steps, customer: Customer, tree: Tree, row: Row): Promise<[Tree, Row, number]> {
  const stored = await step.run('customer', async () => customer);
  // @ts-expect-error methods are not stored
  stored.greet();
  // @ts-expect-error the result is no instance
  stored satisfies Customer;
  const response = await step.run('fetch', () => new Response('ok'));
  // @ts-expect-error the properties of a response are getters
  response.status;
  const parsed = await step.run('parse', () => JSON.parse('{}'));
  return [await step.run('tree', () => tree), await step.run('row', () => row), stored.since.getTime() + parsed.any];
}
