import type { Handlers } from '../../rpc/index.js';
import { CHECKPOINT_FORMATS, type proto } from '../../wire/index.js';

type LogStream = Parameters<Handlers<typeof proto.BackupServiceDefinition>['readLog']>[1];

/** Every checkpoint starts like this, with a one-digit format, so relabelling keeps its length. */
const LEGACY_START = `{"format":${CHECKPOINT_FORMATS.legacy},`;

/** Relabels the checkpoint in a `ReadLog` response. A restore recognizes the layout of its state by content. */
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
