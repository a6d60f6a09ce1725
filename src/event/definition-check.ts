/** Compares untyped events with recorded definitions. The console bundles this file, so keep its imports small. */
import { COMPATIBLE_KEY, VERSION_KEY } from './version-metadata.js';

export const CORRECTION_GUIDE = 'docs/guides/changing-events.md#correct-a-wrong-event';

/** The parts of a recorded definition that a typed client adds to each event. */
export interface DefinedLabels {
  readonly template: string;
  readonly version: number;
  readonly compatibleSince: number;
  readonly tags: readonly { readonly name: string; readonly removed: boolean }[];
}

export interface LabeledEvent {
  readonly namespace: string;
  readonly tags?: readonly string[] | undefined;
  readonly metadata?: Pick<ReadonlyMap<string, string>, 'has'> | undefined;
}

/** What an event lacks. */
export interface MissingLabels {
  readonly template: string;
  readonly version: number;
  readonly compatibleSince: number;
  /** False if the recorded version is 1, or if the event states any version. */
  readonly lacksVersion: boolean;
  readonly tagNames: readonly string[];
}

/** How an interface spells the additions. */
export interface LabelSyntax {
  metadata(key: string, value: number): string;
  tag(name: string): string;
}

interface Indexed {
  readonly definition: DefinedLabels;
  readonly parts: readonly string[];
}

type ByEnding = ReadonlyMap<string, readonly Indexed[]>;

/** A stream replaces its list of definitions instead of changing it, so all requests share one index. */
const INDEXES = new WeakMap<readonly DefinedLabels[], ByEnding>();

/** Remembers the labels that were reported as missing, so that each is reported once per template. */
export class ReportedLabels {
  private readonly reported = new Set<string>();

  /** Returns whether any of the labels is new. */
  add({ template, lacksVersion, tagNames }: MissingLabels): boolean {
    const { reported } = this;
    const known = reported.size;
    if (lacksVersion) reported.add(template);
    for (const name of tagNames) reported.add(`${template}\0${name}`);
    return reported.size > known;
  }
}

/** Checks the events of one request or command, and reports each missing label of a template once. */
export class DefinitionCheck {
  private readonly byEnding: ByEnding;
  private readonly reported = new ReportedLabels();

  constructor(definitions: readonly DefinedLabels[]) {
    this.byEnding = INDEXES.get(definitions) ?? indexOf(definitions);
    INDEXES.set(definitions, this.byEnding);
  }

  /** Whether no definition requires a label. */
  get isEmpty(): boolean {
    return this.byEnding.size === 0;
  }

  /** The definition of an event that must state its version, but does not. */
  versionLackedBy({ namespace, metadata }: LabeledEvent): DefinedLabels | undefined {
    const definition = metadata?.has(VERSION_KEY) ? undefined : this.definitionAt(namespace);
    return definition !== undefined && definition.version > 1 ? definition : undefined;
  }

  take(event: LabeledEvent): MissingLabels | undefined {
    const { reported } = this;
    const { namespace, metadata, tags = [] } = event;
    const definition = this.definitionAt(namespace);
    if (definition === undefined) return undefined;
    const { template, version, compatibleSince } = definition;
    const lacksVersion = version > 1 && !metadata?.has(VERSION_KEY);
    const tagNames = definition.tags
      .filter(({ name, removed }) => !removed && !tags.some((tag) => tag.startsWith(`${name}:`)))
      .map(({ name }) => name);
    const missing = { template, version, compatibleSince, lacksVersion, tagNames };
    return reported.add(missing) ? missing : undefined;
  }

  private definitionAt(namespace: string): DefinedLabels | undefined {
    const actual = namespace.split('/');
    const fits = ({ parts }: Indexed): boolean =>
      parts.length === actual.length && parts.every((part, at) => part === actual[at] || part[0] === '{');
    return (this.byEnding.get(endingOf(namespace))?.find(fits) ?? this.byEnding.get('')?.find(fits))?.definition;
  }
}

/** Templates that end in a parameter have the empty key. */
function indexOf(definitions: readonly DefinedLabels[]): ByEnding {
  const byEnding = new Map<string, Indexed[]>();
  for (const each of definitions) {
    if (each.version === 1 && each.tags.length === 0) continue;
    const ending = each.template.endsWith('}') ? '' : endingOf(each.template);
    byEnding.set(ending, [...(byEnding.get(ending) ?? []), { definition: each, parts: each.template.split('/') }]);
  }
  return byEnding;
}

function endingOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

export function missingVersionText(
  { version, compatibleSince }: Pick<DefinedLabels, 'version' | 'compatibleSince'>,
  { metadata }: Pick<LabelSyntax, 'metadata'>,
): string {
  const compatibility = compatibleSince < version ? ` and ${metadata(COMPATIBLE_KEY, compatibleSince)}` : '';
  return (
    `the event states no version, but its recorded definition has version ${version}; if its data has that version, ` +
    `add ${metadata(VERSION_KEY, version)}${compatibility}, and for old data ${metadata(VERSION_KEY, 1)}`
  );
}

/** Only a warning, because a tag can be optional, and `migrate()` adds the others. */
export function missingTagsText({ template, tagNames }: MissingLabels, syntax: LabelSyntax): string {
  const tags = tagNames.map(syntax.tag).join(' and ');
  return (
    `${template} has a recorded definition. Selections by tag miss an event without its tags; ` +
    `unless they are optional, add ${tags}`
  );
}
