import { once } from 'node:events';
import { createServer } from 'node:net';

/**
 * Below the range that systems hand out to outgoing connections: a port there
 * would be taken by somebody else's connection while its node is down.
 */
const FIRST = 12_000;
const LAST = 30_000;
/** A node's HTTP port is this much above its port where nothing else is said. */
const HTTP_OFFSET = 1000;

/**
 * A node that is down has its port no more, and another test could take it. So each process has a slice of its own: of
 * the first half of some two thousand ports, since the second half is for HTTP. It is a slice's first port that says by
 * whom it is taken: by the process that listens there.
 */
const SLICE = 100;
const SLICES_PER_BLOCK = HTTP_OFFSET / SLICE;
const SLICES = SLICES_PER_BLOCK * Math.floor((LAST - FIRST) / (2 * HTTP_OFFSET));
/** Another one where it is used up. */
let own = takeSlice();

const TRIES = 500;
const given = new Set<number>();

/** A free port of loopback, with a free default HTTP port. No other test gets it, even while nothing listens there. */
export function freePort(): Promise<number> {
  return freeNeighbours(1);
}

export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await freePort());
  return ports;
}

/** The same for so many neighbours; returns the first of them. */
export async function freeNeighbours(count: number): Promise<number> {
  for (let tries = 1; ; tries++) {
    if (tries % TRIES === 0) own = takeSlice();
    const first = (await own) + 1 + Math.floor(Math.random() * (SLICE - count));
    const ports = Array.from({ length: count }, (_, offset) => [first + offset, first + offset + HTTP_OFFSET]).flat();
    if (ports.some((port) => given.has(port))) continue;
    if (!(await Promise.all(ports.map(isFree))).every(Boolean)) continue;
    for (const port of ports) given.add(port);
    return first;
  }
}

async function takeSlice(): Promise<number> {
  for (let tries = 0; tries < SLICES; tries++) {
    const slice = (process.pid + tries) % SLICES;
    const first = FIRST + Math.floor(slice / SLICES_PER_BLOCK) * 2 * HTTP_OFFSET + (slice % SLICES_PER_BLOCK) * SLICE;
    const server = createServer().unref();
    server.listen({ port: first, host: '127.0.0.1', exclusive: true });
    try {
      await once(server, 'listening');
      return first;
    } catch {
      // Another process has it.
    }
  }
  throw new Error('all ports for tests are taken');
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer();
  server.listen({ port, host: '127.0.0.1', exclusive: true });
  try {
    await once(server, 'listening');
  } catch {
    return false;
  }
  server.close();
  await once(server, 'close');
  return true;
}
