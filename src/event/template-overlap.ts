/** Replaces the parameters of a template, such as `/orders/{id}`, with wildcards. */
export function globOfTemplate(template: string): string {
  return template.replace(/\{\w+\}/g, '*');
}

/**
 * False proves that the glob matches no namespace of the template. `mayMatch` compares a component of the glob with a
 * literal one. The default compiles nothing, so a node can afford it for every recorded template.
 */
export function mayMatchTemplate(glob: string, template: string, mayMatch = startsAlike): boolean {
  const parts = glob.split('/');
  const components = globOfTemplate(template).split('/');
  const agree = (some: readonly string[], from: number): boolean =>
    some.every((part, at) => {
      const component = components[from + at];
      return component !== undefined && (component === '*' || component === part || mayMatch(part, component));
    });
  if (!parts.includes('**')) return parts.length === components.length && agree(parts, 0);
  const ending = parts.slice(parts.lastIndexOf('**') + 1);
  return agree(parts.slice(0, parts.indexOf('**')), 0) && agree(ending, components.length - ending.length);
}

function startsAlike(part: string, component: string): boolean {
  const wildcard = part.search(/[*?[]/);
  return wildcard >= 0 && component.startsWith(part.slice(0, wildcard));
}
