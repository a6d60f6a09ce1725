import { invalidArgument } from '../../base/index.ts';
import type { Service } from '../../service/index.ts';
import { READ_QUERY } from '../events/read.ts';
import type { Route } from '../routes/route.ts';
import { SocketSession } from './socket-session.ts';

/** The route for publishing and subscribing over a WebSocket. */
export function socketRoutes(service: Service): Route[] {
  const run: Route['run'] = async ({ names, query, caller, upgrade }) => {
    if (upgrade === undefined) throw invalidArgument('upgrade: open this path as a websocket, with ws:// or wss://');
    const misplaced = [...Object.keys(READ_QUERY), 'group'].find((name) => query.has(name));
    if (misplaced !== undefined) throw invalidArgument(`${misplaced}: belongs in the subscribe message, not the URL`);
    const socket = await upgrade.accept();
    await new SocketSession({ ...upgrade, service, socket, caller, stream: names['stream'] ?? '' }).run();
    return undefined;
  };
  const operation = {
    call: 'EventService/Socket',
    summary: 'Publish and subscribe over a WebSocket',
    isOpen: true,
    isSocket: true,
  } as const;
  return [{ method: 'GET', path: '/v1/streams/{stream}/socket', operation, run }];
}
