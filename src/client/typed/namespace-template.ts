import { invalidArgument } from '../../base/index.js';
import { excerpt } from '../../event/index.js';

/** The parameters of a template, such as `id` for `/orders/{id}`. */
export type ParametersOf<Template extends string> = { readonly [Name in ParameterNames<Template>]: string };

type ParameterNames<Template extends string> = Template extends `${string}{${infer Name}}${infer Rest}`
  ? Name | ParameterNames<Rest>
  : never;

/** The namespaces of a template: `/orders/${string}`. */
export type NamespaceOf<Template extends string> = Template extends `${infer Before}{${string}}${infer After}`
  ? `${Before}${string}${NamespaceOf<After>}`
  : Template;

/** Whether a glob may select namespaces of a template. */
export type MaySelect<Glob extends string, Template extends string> = string extends Glob
  ? true
  : Glob extends '**' | `**/${string}`
    ? true
    : Glob extends `${infer Part}/${infer Rest}`
      ? Template extends `${infer Other}/${infer OtherRest}`
        ? [MayBe<Part, Other>, MaySelect<Rest, OtherRest>] extends [true, true]
          ? true
          : false
        : false
      : Template extends `${string}/${string}`
        ? false
        : MayBe<Glob, Template>;

/** The same for what stands between two slashes. */
type MayBe<Part extends string, Other extends string> = string extends Part
  ? true
  : Part extends `${string}${'*' | '?' | '['}${string}`
    ? true
    : Other extends `{${string}}` | Part
      ? true
      : false;

type Part = { readonly literal: string } | { readonly parameter: string };

/**
 * A form that namespaces have. A parameter stands for one whole part between slashes, so that a namespace can be taken
 * apart in one way only.
 */
export class NamespaceTemplate {
  readonly text: string;
  private readonly parts: readonly Part[];

  constructor(text: string) {
    this.text = text;
    this.parts = text.split('/').map((part) => partOf(part, text));
    const names = this.parts.flatMap((part) => ('parameter' in part ? [part.parameter] : []));
    if (new Set(names).size < names.length) throw refused(text, 'a parameter appears twice');
  }

  /** What selects its namespaces. */
  get glob(): string {
    return this.parts.map((part) => ('parameter' in part ? '*' : part.literal)).join('/');
  }

  /** Whether there are namespaces that both have. */
  overlaps(other: NamespaceTemplate): boolean {
    if (this.parts.length !== other.parts.length) return false;
    return this.parts.every((part, position) => {
      const theirs = other.parts[position];
      if (theirs === undefined || 'parameter' in part || 'parameter' in theirs) return true;
      return part.literal === theirs.literal;
    });
  }

  /**
   * The parameters of a namespace, of which the parts between slashes are given; undefined where it has another form.
   * No parameter is empty, or begins with a dot: its glob would not select it.
   */
  match(namespace: readonly string[]): Record<string, string> | undefined {
    if (namespace.length !== this.parts.length) return undefined;
    const parameters: Record<string, string> = {};
    for (const [position, part] of this.parts.entries()) {
      const text = namespace[position] ?? '';
      if ('literal' in part ? part.literal !== text : text === '' || text.startsWith('.')) return undefined;
      if ('parameter' in part) parameters[part.parameter] = text;
    }
    return parameters;
  }
}

function partOf(text: string, template: string): Part {
  const parameter = /^\{([A-Za-z]\w*)\}$/.exec(text)?.[1];
  if (parameter !== undefined) return { parameter };
  if (!/[{}*?[]/.test(text)) return { literal: text };
  throw refused(template, 'a parameter must be a name in braces, such as {id}, that fills a whole path component');
}

function refused(template: string, why: string): Error {
  return invalidArgument(`the template ${excerpt(template)} is invalid: ${why}`);
}
