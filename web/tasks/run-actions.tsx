import type { VNode } from 'preact';
import { cancelRun, parseValue, type RetryMode, type RunInfo, retryRun, signalRun } from '../../src/tasks/index.ts';
import { useRights } from '../access/session.ts';
import { ConfirmButton } from '../ui/dialog.tsx';
import { SelectField, TextArea, TextField } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';
import { runStoreOf } from './run-store.ts';

const RETRY_MODES: Record<RetryMode, string> = {
  retry: 'Keep, unless a step followed the failure',
  continue: 'Keep in any case (restart: false)',
  restart: 'Repeat with new idempotency keys (restart: true)',
};

export function RunActions({ stream, run }: { stream: string; run: RunInfo }): VNode | null {
  const mayAppend = useRights().some('append', stream);
  if (!mayAppend || run.state === 'succeeded') return null;
  const store = runStoreOf(stream);
  const signal = async (values: Values): Promise<string> => {
    const name = values.text('signal');
    const note = run.steps.some((step) => step.signal === name) ? '' : ', which has no step of that name so far';
    if (
      await signalRun(store, run, {
        name,
        value: parseValue(values.text('value'), 'value'),
        id: values.text('id') || undefined,
      })
    )
      return `Sent ${name} to run ${run.id}${note}`;
    throw new Error(`Nothing was sent, because the run has ended, or "${name}" has a signal or has timed out.`);
  };
  const cancel = async (): Promise<string> => {
    const state = await cancelRun(store, run);
    return state === 'cancelled' ? `Cancelled run ${run.id}` : `Nothing was changed, because the run has ${state}`;
  };
  const retry = async (values: Values): Promise<string> => {
    await retryRun(store, run, values.text('mode') as RetryMode);
    return `Retrying run ${run.id}`;
  };
  if (run.state === 'failed' || run.state === 'cancelled')
    return (
      <ConfirmButton label="Retry" title={`Retry run ${run.id}`} icon="replay" run={retry}>
        <p>The run and its unfinished children get new attempts.</p>
        <SelectField label="Steps that have succeeded" name="mode" options={RETRY_MODES} />
      </ConfirmButton>
    );
  const awaited = run.steps.find(({ kind, state }) => kind === 'waitFor' && state === 'open');
  return (
    <>
      <ConfirmButton label="Send signal" submit="Send" variant="primary" run={signal}>
        <TextField
          label="Signal"
          name="signal"
          required
          defaultValue={awaited?.signal}
          hint="The name of a waitFor() step"
        />
        <TextArea label="Value" name="value" required defaultValue="true" hint="JSON" />
        <TextField
          label="Id"
          name="id"
          hint="Signals with different ids queue. Without one, only the first value counts."
        />
      </ConfirmButton>
      <ConfirmButton label="Cancel run" dismiss="Keep run" title={`Cancel run ${run.id}`} variant="danger" run={cancel}>
        <p>This also cancels its children. A running handler is aborted, and no compensation runs.</p>
      </ConfirmButton>
    </>
  );
}
