import type { VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import {
  DefinitionCheck,
  type LabeledEvent,
  type LabelSyntax,
  missingTagsText,
  missingVersionText,
} from '../../src/event/definition-check.js';
import { useRights } from '../access/session.js';
import { api, dataOf } from '../api/client.js';
import { useQuery } from '../state/query.js';
import { Banner } from '../ui/feedback.js';
import { Values } from '../ui/form.js';

/** The form is blocked while the definitions load, so it does without them after this time. */
const WAIT_MS = 3000;

const FIELDS: LabelSyntax = {
  metadata: (key, value) => `the metadata "${key}: ${value}"`,
  tag: (name) => `the tag "${name}:VALUE"`,
};

/** Unlike a submission, this tolerates unfinished lines. */
function labelsOf(values: Values): LabeledEvent {
  const keys = values.lines('metadata').map((line) => /^([^:]*?)\s*:\s*\S/.exec(line)?.[1]);
  return { namespace: values.text('namespace'), tags: values.lines('tags'), metadata: new Set(keys) };
}

interface NoticeProps {
  readonly stream: string;
  readonly onReady: (isReady: boolean) => void;
}

/** Shows the version and tags that the event in the surrounding form lacks, and asks before it is sent without tags. */
export function DefinitionNotice({ stream, onReady }: NoticeProps): VNode {
  const mayRead = useRights().some('read', stream);
  const { data, error } = useQuery([stream, mayRead], async (closed) => {
    if (!mayRead) return [];
    const signal = AbortSignal.any([closed, AbortSignal.timeout(WAIT_MS)]);
    const params = { path: { stream } };
    return (await dataOf(api.GET('/v1/streams/{stream}/definitions', { params, signal }))).definitions;
  });
  const isReady = data !== undefined || error !== undefined;
  useEffect(() => {
    onReady(isReady);
    return () => onReady(false);
  }, [isReady, onReady]);
  const ref = useRef<HTMLDivElement>(null);
  const [event, setEvent] = useState<LabeledEvent>({ namespace: '' });
  useLayoutEffect(() => {
    const form = ref.current?.closest('form');
    form?.addEventListener('input', () => setEvent(labelsOf(new Values(form))));
  }, []);
  const missing = data && new DefinitionCheck(data).take(event);
  return (
    <div ref={ref} class="definition-notice">
      {data === undefined && error !== undefined && error.status !== 403 && (
        <Banner tone="warning">
          Could not check whether the event lacks the version or tags of a recorded definition: {error.message}
        </Banner>
      )}
      {missing?.lacksVersion && <Banner tone="warning">Not accepted: {missingVersionText(missing, FIELDS)}.</Banner>}
      {missing && missing.tagNames.length > 0 && (
        <Banner tone="warning">
          {missingTagsText(missing, FIELDS)}.
          <label class="checkbox">
            <input type="checkbox" required />
            Produce it anyway
          </label>
        </Banner>
      )}
    </div>
  );
}
