import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { api, dataOf } from '../api/client.ts';
import type { NamespaceChild } from '../api/types.ts';
import { refresh, useQuery } from '../state/query.ts';
import { useRoute, withQuery } from '../state/route.ts';
import { Button } from '../ui/button.tsx';
import { Loaded } from '../ui/feedback.tsx';
import { formatCompact, plural } from '../ui/format.ts';
import { Icon } from '../ui/icon.tsx';
import { Card } from '../ui/layout.tsx';
import { literalGlob } from './entity.ts';
import { NEWEST } from './read.ts';

const LEVEL_SIZE = 50;
/** Counting a branch costs a step per namespace, so a larger one shows a lower bound. */
const COUNT_LIMIT = 1000;

/** Counting scans the index, so the tree is loaded on demand and never polled. */
export function NamespaceTree({ stream }: { stream: string }): VNode {
  const isAll = !useRoute().query.has('glob');
  return (
    <Card
      title="Namespaces"
      actions={<Button label="Update counts" icon="replay" variant="icon-only" onClick={refresh} />}
    >
      <div class="tree">
        <div class="tree-row">
          <a href={withQuery({ ...NEWEST, glob: '' })} aria-current={isAll}>
            All namespaces
          </a>
        </div>
        <Level stream={stream} prefix="" />
      </div>
    </Card>
  );
}

interface LevelProps {
  readonly stream: string;
  readonly prefix: string;
}

function Level({ stream, prefix }: LevelProps): VNode {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const query = { prefix: prefix || undefined, after: cursors.at(-1), limit: LEVEL_SIZE, countLimit: COUNT_LIMIT };
  const params = { path: { stream }, query };
  const level = useQuery([params], (signal) =>
    dataOf(api.GET('/v1/streams/{stream}/namespaces/children', { params, signal })),
  );
  return (
    <Loaded query={level}>
      {({ children, next }) => (
        <ul>
          {children.map((child) => (
            <Child key={child.path} stream={stream} prefix={prefix} child={child} />
          ))}
          <li class="actions">
            {cursors.length > 0 && (
              <Button label="Previous" variant="quiet" onClick={() => setCursors(cursors.slice(0, -1))} />
            )}
            {next && (
              <Button
                label="More"
                variant="quiet"
                onClick={() => setCursors([...cursors, children.at(-1)?.path ?? ''])}
              />
            )}
          </li>
        </ul>
      )}
    </Loaded>
  );
}

function Child({ stream, prefix, child }: LevelProps & { child: NamespaceChild }): VNode {
  const { path, branch, events, namespaces, truncated } = child;
  const selected = useRoute().query.get('glob') ?? '';
  const literal = literalGlob(path);
  const glob = branch ? `${literal}**` : literal;
  const counts = `${plural(events, 'event')} in ${plural(namespaces, 'namespace')}`;
  const [isOpen, setOpen] = useState(branch && selected.startsWith(literal));
  return (
    <li>
      <div class="tree-row">
        {branch && (
          <button type="button" aria-label={`Expand ${path}`} aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            <Icon name="right" />
          </button>
        )}
        <a
          href={withQuery({ ...NEWEST, glob })}
          aria-current={selected === glob}
          title={`${path}: ${truncated ? 'at least ' : ''}${counts}`}
        >
          <span class="clip">{path.slice(prefix.length, branch ? -1 : undefined) || '(empty)'}</span>
          <small>
            {formatCompact(events)}
            {truncated && '+'}
          </small>
        </a>
      </div>
      {isOpen && <Level stream={stream} prefix={path} />}
    </li>
  );
}
