/** Builds the page on retried calls from the operation table, which the client's retries also follow. */
import { OPERATIONS, type Operation } from '../../src/operations/index.ts';
import { table } from '../markdown.ts';

const INTRODUCTION = `# Retried calls

The TypeScript client and the CLI retry a call for \`timeoutMs\` (30 s by default) if it is known to have had no effect,
for example during an election. If a request was sent but its outcome is unknown, the kind of call decides:

| Call | After an unknown outcome |
|---|---|
| A read | It is sent again, or resumed after the last result |
| An append | It is sent again, and the stream [deduplicates it](../guides/producing.md#retries) |
| A consumer's connection | The consumer rejoins, and its unsettled events are redelivered |
| An idempotent change, such as \`group.set()\` | It is sent again, and can overwrite a change made in between |
| Any other change, such as \`group.reset()\` | It is not sent again |

In the last case, the call rejects with an [\`uncertain\` error](../guides/typescript.md#errors), and the CLI exits with
code 4. Check the state before you repeat it.

## Changes

The table uses the names of the [gRPC methods](protocol.md). For example, \`group.set()\` calls \`SetGroup\`, and a
projection's \`rebuild()\` and \`seek()\` call \`ResetProjection\`.`;

/** These recover through their own protocols, which the introduction describes. */
const SESSIONS: readonly Operation[] = [OPERATIONS.append, OPERATIONS.produce, OPERATIONS.session, OPERATIONS.consume];

export function retrySections(): string[] {
  const changes = Object.values<Operation>(OPERATIONS).flatMap((operation) => {
    const { rpc, effect, permission } = operation;
    if (rpc === undefined || effect === 'read' || permission === 'peer' || SESSIONS.includes(operation)) return [];
    const [service = '', method = ''] = rpc.split('/');
    return { service, method, effect };
  });
  const methods = (service: string, effect: Operation['effect']): string =>
    changes
      .filter((change) => change.service === service && change.effect === effect)
      .map(({ method }) => `\`${method}\``)
      .join(', ');
  const rows = [...new Set(changes.map(({ service }) => service))].map((service) => [
    `[${service}](protocol.md#${service.toLowerCase()})`,
    methods(service, 'idempotent'),
    methods(service, 'write'),
  ]);
  return [INTRODUCTION, table(['Service', 'Sent again', 'Not sent again'], rows)];
}
