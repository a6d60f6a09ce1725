/**
 * A pool worker whose behavior is scripted by each task. `shared` holds a gate to block on and the number of remaining
 * crashes.
 */
export const start = () => true;

export async function scan({ shared, action }) {
  if (action === 'wait') Atomics.wait(shared, 0, 0);
  if (action === 'exhaust') await crash(Object.assign(new Error('heap limit'), { code: 'ERR_WORKER_OUT_OF_MEMORY' }));
  if (action === 'crash' && Atomics.sub(shared, 1, 1) > 0) await crash(new Error('crashed'));
  return { isComplete: true };
}

export async function decode({ request }) {
  await scan(request);
  return { taken: { body: request.bytes } };
}

function crash(error) {
  return new Promise(() =>
    setImmediate(() => {
      throw error;
    }),
  );
}
