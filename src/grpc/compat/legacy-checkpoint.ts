import type { Handlers } from '../../rpc/index.js';
import { CHECKPOINT_FORMATS, type proto } from '../../wire/index.js';

type LogStream = Parameters<Handlers<typeof proto.BackupServiceDefinition>['readLog']>[1];

/**
 * Every checkpoint starts with its format number. The number has one digit, so replacing it does not change the
 * checkpoint's length.
 */
const LEGACY_START = `{"format":${CHECKPOINT_FORMATS.legacy},`;

/**
 * Replaces the format number of the checkpoint in a `ReadLog` response. A restore recognizes the layout of the state by
 * its content.
 */
export function withLegacyCheckpoint(stream: LogStream): LogStream {
  let isRelabelled = false;
  return {
    whenOpen: () => stream.whenOpen(),
    send: ({ content }) => {
      if (isRelabelled || content?.$case !== 'checkpoint') return stream.send({ content });
      isRelabelled = true;
      const value = Buffer.from(content.value);
      value.write(LEGACY_START);
      return stream.send({ content: { $case: 'checkpoint', value } });
    },
  };
}
