import type { VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import {
  definitionAt,
  type LabeledEvent,
  missingVersionText,
  versionLackedBy,
} from '../../src/event/definition-check.ts';
import { useRights } from '../access/session.ts';
import { api, dataOf } from '../api/client.ts';
import { useQuery } from '../state/query.ts';
import { Banner } from '../ui/feedback.tsx';
import { Values } from '../ui/form.tsx';

/** The form is blocked while the definitions load, so it does without them after this time. */
const WAIT_MS = 3000;

const metadataText = (key: string, value: number): string => `the metadata "${key}: ${value}"`;

type FormEvent = LabeledEvent & { readonly tags: readonly string[] };

/** Unlike a submission, this tolerates unfinished lines. */
function labelsOf(values: Values): FormEvent {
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
  const [event, setEvent] = useState<FormEvent>({ namespace: '', tags: [] });
  useLayoutEffect(() => {
    const form = ref.current?.closest('form');
    form?.addEventListener('input', () => setEvent(labelsOf(new Values(form))));
  }, []);
  const unversioned = data && versionLackedBy(data, event);
  const definition = data && definitionAt(data, event.namespace);
  const missingTags = (definition?.tags ?? [])
    .filter(({ name, removed }) => !removed && !event.tags.some((tag) => tag.startsWith(`${name}:`)))
    .map(({ name }) => `the tag "${name}:VALUE"`);
  return (
    <div ref={ref} class="definition-notice">
      {data === undefined && error !== undefined && error.status !== 403 && (
        <Banner tone="warning">
          Could not check whether the event lacks the version or tags of a recorded definition: {error.message}
        </Banner>
      )}
      {unversioned && <Banner tone="warning">Not accepted: {missingVersionText(unversioned, metadataText)}.</Banner>}
      {missingTags.length > 0 && (
        <Banner tone="warning">
          {definition?.template} has a recorded definition. Selections by tag miss an event without its tags; unless
          they are optional, add {missingTags.join(' and ')}.
          <label class="checkbox">
            <input type="checkbox" required />
            Produce it anyway
          </label>
        </Banner>
      )}
    </div>
  );
}
