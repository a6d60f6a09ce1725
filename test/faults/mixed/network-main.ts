/** The entry point of a `NetworkProcess`. Its arguments are the nodes' ports, in the order of their actor ids. */
import { Network } from '../../support/faults/network.ts';
import type { NetworkChange } from './network-process.ts';

const nodes = process.argv.slice(2).map((port, at) => ({ actor: at + 1, port: Number(port) }));
const network = await Network.between(nodes);
process.on('message', (change: NetworkChange) =>
  change === 'heal' ? network.heal() : network[change.how](change.actor),
);
process.on('disconnect', () => process.exit());
process.send?.(nodes.map(({ actor }) => network.dialling(actor)));
