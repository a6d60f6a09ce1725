import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Pool } from 'pg';
import type { Deposit } from './backend.ts';

const POLL_MS = 50;

/** Only pollers need this column, so the other loads do not pay for its index. */
const TRANSACTION_IDS = `
  ALTER TABLE events ADD IF NOT EXISTS tx xid8;
  ALTER TABLE events ALTER tx SET DEFAULT pg_current_xact_id();
  CREATE INDEX IF NOT EXISTS by_tx ON events (tx);
  ANALYZE events`;

/** One process's consumers that poll the table of events. Each has a checkpoint, but no retries per event. */
export class Pollers {
  private readonly pool: Pool;
  private readonly signals = new EventEmitter().setMaxListeners(0);
  private isPolling = true;

  constructor(pool: Pool) {
    this.pool = pool;
  }

  /** Calls `handler` for each later event. */
  async start(name: string, handler: (deposit: Deposit) => void): Promise<void> {
    await this.pool.query(TRANSACTION_IDS);
    await this.pool.query(`CREATE TABLE ${name} AS SELECT pg_current_xact_id() AS checkpoint`);
    void this.poll(name, handler);
  }

  setPolling(isOn: boolean): void {
    this.isPolling = isOn;
    if (isOn) this.signals.emit('resume');
  }

  /** Positions can commit out of order, so this follows transaction ids, up to the oldest one that is still open. */
  private async poll(name: string, handler: (deposit: Deposit) => void): Promise<never> {
    const next = `
      SELECT tx, data FROM events
      WHERE tx > (SELECT checkpoint FROM ${name}) AND tx < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY tx`;
    const save = `UPDATE ${name} SET checkpoint = $1`;
    for (;;) {
      // Independent consumers do not all poll at the same moment.
      if (!this.isPolling) await once(this.signals, 'resume').then(() => sleep(Math.random() * POLL_MS));
      const { rows } = await this.pool.query<{ tx: string; data: Deposit }>({ name: `next-${name}`, text: next });
      for (const { data } of rows) handler(data);
      if (rows.length > 0) await this.pool.query({ name: `save-${name}`, text: save, values: [rows.at(-1)?.tx] });
      await sleep(POLL_MS);
    }
  }
}
