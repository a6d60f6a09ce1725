import { invalidArgument } from '../base/index.ts';
import { checkPatterns } from './literal-parameters.ts';
import { requireValue, UNRESTRICTED } from './query-input.ts';
import { checkList, checkSelection } from './strict-selection.ts';

/** A permission as the protocol has it: an empty list restricts nothing. */
export type GrantLists = Record<'actions' | 'streams' | 'namespaces' | 'groups', string[]>;

/** Converts the permissions that a program or a JSON document grants. */
export function grantsFrom(value: unknown): GrantLists[] {
  if (!Array.isArray(value)) throw invalidArgument('permissions: is not a list');
  return Array.from(value, (grant: Partial<GrantLists> | undefined, at) => {
    const field = `permissions[${at}]`;
    const checks = { actions: checkList, streams: checkLimit, namespaces: checkLimit, groups: checkLimit };
    checkSelection(grant, checks, field);
    const { actions, streams = [], namespaces = [], groups = [] } = grant ?? {};
    if (actions === undefined) throw invalidArgument(`${field}.actions: must be an array`);
    checkPatterns(namespaces, `${field}.namespaces`);
    return { actions: [...actions], streams: [...streams], namespaces: [...namespaces], groups: [...groups] };
  });
}

function checkLimit(list: unknown, field: string): void {
  checkList(list, field);
  if (Array.isArray(list) && list.length === 0 && list !== UNRESTRICTED)
    throw invalidArgument(`${field}: must not be empty, because it would allow all; omit the key if you mean that`);
}

/** Without a user or permissions, a token gets all of the caller's permissions. A blank login form must not do that. */
export function checkTokenLimits(request: object): void {
  for (const key of ['user', 'permissions']) if (key in request) requireValue(Reflect.get(request, key), key);
  if ('permissions' in request && Array.isArray(request.permissions) && request.permissions.length === 0)
    throw invalidArgument('permissions: is empty; omit it to grant all of them');
}
