import { FlotillaError, LIMITS, shellCommand } from '../../src/base/index.js';
import type { EventInput, FlotillaClient } from '../../src/client/index.js';
import { CORRECTION_GUIDE, DefinitionCheck, type LabelSyntax, missingLabelsText } from '../../src/event/index.js';
import { warn } from '../io/output.js';

const FLAGS: LabelSyntax = {
  metadata: (key, value) => `--metadata ${key}=${value}`,
  tag: (name) => shellCommand`--tag ${`${name}:VALUE`}`,
};

/** Warns of events that lack the version or the tags of their recorded definition. It makes one request. */
export class DefinitionWarnings {
  private readonly client: FlotillaClient;
  private readonly syntax: LabelSyntax;
  private check: Promise<DefinitionCheck | undefined> | undefined;

  constructor(client: FlotillaClient, syntax = FLAGS) {
    this.client = client;
    this.syntax = syntax;
  }

  async take(events: readonly Pick<EventInput, 'namespace' | 'tags' | 'metadata'>[]): Promise<void> {
    this.check ??= this.load();
    const check = await this.check;
    if (check === undefined) return;
    for (const { namespace, tags, metadata } of events) {
      const missing = check.take({ namespace, tags, metadata: metadata instanceof Map ? metadata : undefined });
      if (missing !== undefined) warn(`${missingLabelsText(missing, this.syntax)}. See ${CORRECTION_GUIDE}`);
    }
  }

  private async load(): Promise<DefinitionCheck | undefined> {
    try {
      const definitions = await this.client.definitions({ signal: AbortSignal.timeout(LIMITS.definitionsWaitMs) });
      return definitions.length > 0 ? new DefinitionCheck(definitions) : undefined;
    } catch (error) {
      // The caller may only append, or the cluster is too old. The append reports any other problem itself.
      if (error instanceof FlotillaError) return undefined;
      throw error;
    }
  }
}
