/** Generates programs whose commands append an event only while an aggregate is below a limit. */
import type { Random } from '../../../src/base/index.ts';
import { between, pick } from '../../../src/sim/draws.ts';
import { literal, several } from './draws.ts';

const NAMES = ['tenant', 'course', 'student'];

export interface RuleProgram {
  readonly family: 'rule';
  readonly source: string;
  readonly scope: string | { readonly tags: readonly string[]; readonly params?: readonly string[] };
}

export function ruleProgram(random: Random, root: string): RuleProgram {
  const names = several(random, NAMES, 2, 6);
  const pathOf = (some: readonly string[]): string => root + some.map((name) => `/${name}s/{${name}}`).join('');
  const tags = several(random, [...names, 'email'], 1, random() < 0.3 ? 2 : 1);
  const prefix = names.slice(0, between(random, 1, names.length));
  const params = several(random, names, 0, 1);
  const scope = pick<RuleProgram['scope']>(random, [pathOf(prefix), { tags }, { tags }, { tags }, { tags, params }]);
  const required = typeof scope === 'string' ? prefix : [...tags, ...(scope.params ?? [])];
  const passed = random() < 0.6 ? names : several(random, NAMES, 0, 2);
  const extra = passed.filter((name) => !required.includes(name));
  const unset = random() < 0.25 ? extra[0] : undefined;
  const key = [...new Set(required), ...extra].map((name) => (name === unset ? `${name}: undefined` : name));
  const values = pick<readonly unknown[]>(random, [
    ['a', 'b'],
    [1, 2],
    ['a/b', 'c d*'],
  ]);
  const commands = Array.from({ length: 6 }, () => ({
    ...Object.fromEntries([...NAMES, 'email'].map((name) => [name, pick(random, values)])),
    leaves: random() < 0.15,
  }));
  const change = pick(random, ['rule.change(decide)', 'typed.change({ rule }, ({ rule }) => decide(rule))']);
  const source = `const [JOINED, LEFT] = ['${pathOf(names)}/joined', '${pathOf(names)}/left'];
const definition = { data: v.any(), tags: ({ params, data }) => ({ ...params, email: data.email }) };
const school = defineEvents({ [JOINED]: definition, [LEFT]: definition });
const Count = school.aggregate(${literal(scope)}, {
  initial: () => 0,
  evolve: { [JOINED]: (count) => count + 1, [LEFT]: (count) => count - 1 },
});
const [typed, states] = [client.typed(school), []];
for (const { tenant, course, student, email, leaves } of [\n  ${commands.map(literal).join(',\n  ')},\n]) {
  const rule = typed.aggregate(Count, { ${key.join(', ')} });
  const event = school.event(leaves ? LEFT : JOINED, { ${names.join(', ')} }, { email });
  const decide = (count) => ((leaves ? count > 0 : count < ${between(random, 1, 2)}) ? [event] : []);
  await ${change};
  states.push(await rule.read());
}
observe({ states, stored: (await all(typed.read())).map(({ namespace, tags }) => [namespace, ...tags].join(' ')) });`;
  return { family: 'rule', source, scope };
}
