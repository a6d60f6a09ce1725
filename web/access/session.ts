import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Action, Identity } from '../api/types.ts';

export const Session = createContext<Identity>({ permissions: [] });

/** These checks decide only what to show. The server authorizes every request. */
export interface Rights {
  /** Whether the action is allowed on all namespaces of the stream or, without a stream, of the whole cluster. */
  all(action: Action, stream?: string): boolean;
  /** Whether the action is allowed on some namespaces of the stream or, without a stream, of any stream. */
  some(action: Action, stream?: string): boolean;
  /** Like `some`, for the named consumer group or, without a name, for any consumer group. */
  group(action: Action, stream?: string, name?: string): boolean;
}

export function useRights(): Rights {
  const { permissions } = useContext(Session);
  const granted = (action: Action) =>
    permissions.filter(
      ({ actions, groups }) =>
        (actions.includes(action) || (action === 'erase' && actions.includes('admin'))) &&
        (action === 'append' || !groups),
    );
  const covers = (names: readonly string[], wanted?: string): boolean =>
    names.length === 0 || names.some((name) => name.toLowerCase() === wanted?.toLowerCase());
  return {
    all: (action, stream) =>
      granted(action).some(({ streams, namespaces }) => namespaces.length === 0 && covers(streams, stream)),
    some: (action, stream) => granted(action).some(({ streams }) => stream === undefined || covers(streams, stream)),
    group: (action, stream, name) =>
      permissions.some(
        ({ actions, streams, groups = [] }) =>
          actions.includes(action) &&
          (stream === undefined || covers(streams, stream)) &&
          (name === undefined || covers(groups, name)),
      ),
  };
}
