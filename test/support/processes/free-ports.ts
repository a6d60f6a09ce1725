import { once } from 'node:events';
import { createServer } from 'node:net';

/** The range lies below the ephemeral ports, which an outgoing connection could take while the node is down. */
const FIRST = 12_000;
const LAST = 30_000;
/** The first ephemeral port on Linux. Other systems start higher. */
const FIRST_EPHEMERAL = 32_768;
/** The default offset of a node's HTTP port from its gRPC port. */
const HTTP_OFFSET = 1000;

/**
 * A stopped node releases its port, and another test could take it. Each process therefore reserves a slice of ports by
 * listening on the slice's first port. Slices come from the first half of each block of 2,000 ports, because the second
 * half is for HTTP.
 */
const SLICE = 100;
const SLICES_PER_BLOCK = HTTP_OFFSET / SLICE;
const SLICES = SLICES_PER_BLOCK * Math.floor((LAST - FIRST) / (2 * HTTP_OFFSET));
/** The nodes in test/fixtures have fixed ports in these ranges, which consist of whole slices. */
const FIXTURE_PORTS = [
  { first: 22_000, last: 25_999 },
  { first: 27_200, last: 27_299 },
  { first: 29_200, last: 29_299 },
  { first: 31_200, last: 31_299 },
  { first: 33_200, last: 33_299 },
];
/** This process's current slice. It is replaced when it runs out of ports. */
let own = takeSlice();

const TRIES = 500;
const given = new Set<number>();

/**
 * Returns a free loopback port whose default HTTP port is also free. No other test gets it, even while it is unused.
 */
export function freePort(): Promise<number> {
  return freePortRange(1);
}

export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await freePort());
  return ports;
}

/** Like {@link freePort}, but reserves `count` consecutive ports and returns the first. */
export async function freePortRange(count: number): Promise<number> {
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

/** Whether {@link freePort} never hands out this port, not even as a default HTTP port. */
export function isReserved(port: number): boolean {
  return port < FIRST || FIXTURE_PORTS.some(({ first, last }) => port >= first && port <= last);
}

/** Whether the system can give this port to an outgoing connection. */
export function isEphemeral(port: number): boolean {
  return port >= FIRST_EPHEMERAL;
}

async function takeSlice(): Promise<number> {
  for (let tries = 0; tries < SLICES; tries++) {
    const slice = (process.pid + tries) % SLICES;
    const first = FIRST + Math.floor(slice / SLICES_PER_BLOCK) * 2 * HTTP_OFFSET + (slice % SLICES_PER_BLOCK) * SLICE;
    if (isReserved(first) || isReserved(first + HTTP_OFFSET)) continue;
    const server = createServer().unref();
    server.listen({ port: first, host: '127.0.0.1', exclusive: true });
    try {
      await once(server, 'listening');
      return first;
    } catch {
      // Another process has reserved this slice.
    }
  }
  throw new Error('all ports for tests are taken');
}

export async function isFree(port: number): Promise<boolean> {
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
