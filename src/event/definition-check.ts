/** Compares untyped events with recorded definitions. The console bundles this file, so keep its imports small. */
import { COMPATIBLE_KEY, fitsTemplate, VERSION_KEY } from './version-metadata.js';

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

type ByEnding = ReadonlyMap<string, readonly DefinedLabels[]>;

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

  take(event: LabeledEvent): MissingLabels | undefined {
    const { byEnding, reported } = this;
    const { namespace, metadata, tags = [] } = event;
    const fits = ({ template }: DefinedLabels): boolean => fitsTemplate(namespace, template);
    const definition = byEnding.get(endingOf(namespace))?.find(fits) ?? byEnding.get('')?.find(fits);
    if (definition === undefined) return undefined;
    const { template, version, compatibleSince } = definition;
    const lacksVersion = version > 1 && !metadata?.has(VERSION_KEY);
    const tagNames = definition.tags
      .filter(({ name, removed }) => !removed && !tags.some((tag) => tag.startsWith(`${name}:`)))
      .map(({ name }) => name);
    const missing = { template, version, compatibleSince, lacksVersion, tagNames };
    return reported.add(missing) ? missing : undefined;
  }
}

/** Templates that end in a parameter have the empty key. */
function indexOf(definitions: readonly DefinedLabels[]): ByEnding {
  const byEnding = new Map<string, DefinedLabels[]>();
  for (const each of definitions) {
    if (each.version === 1 && each.tags.length === 0) continue;
    const ending = each.template.endsWith('}') ? '' : endingOf(each.template);
    byEnding.set(ending, [...(byEnding.get(ending) ?? []), each]);
  }
  return byEnding;
}

function endingOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

/** It only warns, because an older producer rightly writes version 1, and a tag can be optional. */
export function missingLabelsText(
  { template, version, compatibleSince, lacksVersion, tagNames }: MissingLabels,
  syntax: LabelSyntax,
): string {
  const compatibility = compatibleSince < version ? ` and ${syntax.metadata(COMPATIBLE_KEY, compatibleSince)}` : '';
  const entries = lacksVersion && `${syntax.metadata(VERSION_KEY, version)}${compatibility}`;
  const tags = tagNames.map(syntax.tag).join(' and ');
  const sentences = [
    `${template} has a recorded definition`,
    entries && `An event without a version is read as version 1; if its data has version ${version}, add ${entries}`,
    tags && `Selections by tag miss an event without its tags; unless they are optional, add ${tags}`,
  ];
  return sentences.filter(Boolean).join('. ');
}
