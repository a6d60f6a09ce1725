/** Checks the `sqlite` section of a fixture's expected data: read models with their checkpoints in a SQLite file. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { sqliteCheckpoint } from '../../src/client/index.ts';
import { assertNoOtherKeys } from './assertions.ts';

export async function assertReadModels(fixture, { file, projections, ...others }) {
  assertNoOtherKeys(others);
  using database = new DatabaseSync(join(fixture.folder, file));
  for (const [name, { glob, ...expected }] of Object.entries(projections)) {
    const projection = fixture.client().projection(name, { glob });
    // The handler of such a projection has committed part of a batch.
    if (expected.resets > 0) {
      await assert.rejects(catchUp(projection, database), /may have written outside its transaction; rebuild it/);
      await projection.rebuild();
    }
    assert.deepEqual({ name, ...(await catchUp(projection, database)) }, { name, ...expected });
  }
}

/** The table and the checkpoint have the projection's name. */
async function catchUp(projection, database) {
  const { name } = projection;
  const insert = database.prepare(`INSERT INTO ${name} (id, total) VALUES (?, ?)`);
  const pending = [];
  let resets = 0;
  const handle = (events) => {
    for (const event of events) {
      insert.run(event.id, event.value().total);
      pending.push(event.id);
    }
  };
  const reset = () => {
    database.exec(`DELETE FROM ${name}`);
    resets++;
  };
  const stop = new AbortController();
  const checkpoint = sqliteCheckpoint(database, { name });
  const running = projection.run(handle, { checkpoint, reset, onError: assert.fail, signal: stop.signal });
  await Promise.all(
    [running, projection.waitFor(undefined, { signal: stop.signal })].map((call) => call.finally(() => stop.abort())),
  );
  return { pending, resets, rows: database.prepare(`SELECT count(*) AS rows FROM ${name}`).get().rows };
}
