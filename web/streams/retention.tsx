import type { VNode } from 'preact';
import { api } from '../api/client.js';
import type { Stream } from '../api/types.js';
import { FormButton } from '../ui/dialog.js';
import { NumberField } from '../ui/fields.js';
import type { Values } from '../ui/form.js';
import { BYTE_UNITS, formatBytes, formatCount, formatDuration, plural, TIME_UNITS } from '../ui/format.js';
import { Card, Facts } from '../ui/layout.js';

type Retention = Pick<Stream['settings'], 'maxAgeMs' | 'maxBytes' | 'maxEvents'>;

const UNLIMITED = 'Unlimited';

export function describeRetention({ maxAgeMs, maxBytes, maxEvents }: Retention): string {
  const limits = [
    maxAgeMs && formatDuration(maxAgeMs),
    maxBytes && formatBytes(maxBytes),
    maxEvents && plural(maxEvents, 'event'),
  ];
  return limits.filter(Boolean).join(' · ') || UNLIMITED;
}

export function RetentionFields({ current }: { current?: Retention }): VNode {
  return (
    <>
      <div class="field-row">
        <NumberField
          label="Maximum age"
          name="maxAgeMs"
          units={TIME_UNITS}
          defaultUnit="d"
          initial={current?.maxAgeMs}
          placeholder={UNLIMITED}
        />
        <NumberField
          label="Maximum size"
          name="maxBytes"
          units={BYTE_UNITS}
          defaultUnit="GiB"
          initial={current?.maxBytes}
          placeholder={UNLIMITED}
        />
      </div>
      <NumberField
        label="Maximum events"
        name="maxEvents"
        initial={current?.maxEvents}
        placeholder={UNLIMITED}
        hint="When any limit is exceeded, the oldest events are permanently deleted."
      />
    </>
  );
}

export function retentionOf(values: Values): Retention {
  return {
    maxAgeMs: values.number('maxAgeMs') ?? null,
    maxBytes: values.number('maxBytes') ?? null,
    maxEvents: values.number('maxEvents') ?? null,
  };
}

export function RetentionCard({
  info: { name: stream, settings },
  mayManage,
}: {
  info: Stream;
  mayManage: boolean;
}): VNode {
  const save = async (values: Values): Promise<string> => {
    await api.PATCH('/v1/streams/{stream}', { params: { path: { stream } }, body: retentionOf(values) });
    return 'Saved the retention limits';
  };
  const { maxAgeMs, maxBytes, maxEvents } = settings;
  return (
    <Card
      title="Retention"
      actions={
        mayManage && (
          <FormButton label="Edit retention" submit="Save" run={save}>
            <RetentionFields current={settings} />
          </FormButton>
        )
      }
    >
      <Facts
        facts={{
          'Maximum age': maxAgeMs ? formatDuration(maxAgeMs) : UNLIMITED,
          'Maximum size': maxBytes ? formatBytes(maxBytes) : UNLIMITED,
          'Maximum events': maxEvents ? formatCount(maxEvents) : UNLIMITED,
        }}
      />
    </Card>
  );
}
