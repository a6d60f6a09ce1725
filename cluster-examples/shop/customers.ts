/** Customers, each with an e-mail address that no other has. */
import { event, events, Refusal, type Store } from './events.ts';

export const IsRegistered = events.aggregate('/customers/{customer}', {
  initial: () => false,
  evolve: {
    '/customers/{customer}/registered': () => true,
    '/customers/{customer}/forgotten': () => false,
  },
});

/** This aggregate selects events by tag, so it covers all customers. */
const IsEmailTaken = events.aggregate(
  { tags: ['email'], params: [] },
  { initial: () => false, evolve: { '/customers/{customer}/registered': () => true } },
);

export function register(store: Store, customer: string, name: string, address: string) {
  const email = address.toLowerCase();
  const aggregates = {
    isRegistered: store.aggregate(IsRegistered, { customer }),
    isTaken: store.aggregate(IsEmailTaken, { email }),
  };
  return store.change(aggregates, ({ isRegistered, isTaken }) => {
    if (isRegistered) throw new Refusal('the customer is already registered');
    if (isTaken) throw new Refusal('the e-mail address is taken');
    return [event('/customers/{customer}/registered', { customer }, { name, email })];
  });
}

/** Appends the event before erasing, so that read models delete their rows and no command adds more personal data. */
export async function forget(store: Store, customer: string) {
  const receipt = await store.produce(event('/customers/{customer}/forgotten', { customer }));
  await store.erase({ tags: { customer } }, { reason: 'requested by the customer' });
  return receipt;
}
