/** Generates random names, and globs that tend to match them. */
import {
  compileNamespaces,
  compileQuery,
  type Event,
  literalGlob,
  type NewEvent,
  narrowed,
  type Query,
} from '../../../src/event/index.js';
import { RandomInputs } from './scan-model.js';

export const SECRET = 'classified';
const WORDS = ['orders', 'orders', 'Orders', 'users', 'paid', 'paid', 'sent', 'v1', 'ΟΔΟΣ', '😀', '.x', 'a*[', ''];

export class GlobInputs extends RandomInputs {
  /** A name in which `#` stands for an id. */
  template(): string {
    const parts = Array.from({ length: 1 + this.below(4) }, () => this.maybe('#') ?? this.pick(WORDS));
    return (
      this.maybe(this.pick(['/orders/#/paid', '/users/#', '/é/#/sent'])) ??
      (this.maybe('top/', 0.1) ?? '/') + parts.join('/')
    );
  }

  nameOf(template: string): string {
    return template.replaceAll('#', () => this.pick(['', '', 'Ab', 'ab']) + this.below(300));
  }

  events(): NewEvent[] {
    const shared = this.maybe(this.maybe(`/${SECRET}/#/paid`, 0.1) ?? this.template(), 0.5);
    const only = this.maybe(this.nameOf(this.template()), 0.15);
    return Array.from({ length: this.pick([1, 1, 1, 3, 40, 120]) }, () => ({
      namespace: this.maybe('/paid'.repeat(70), 0.001) ?? only ?? this.nameOf(shared ?? this.template()),
      type: this.maybe(this.type(), 0.6),
      tags: this.maybe(this.tags(1 + this.below(2)), 0.7),
      data: Buffer.alloc(this.maybe(3000, 0.01) ?? 60),
    }));
  }

  /** A glob that probably matches the name. */
  globFor(name: string): string {
    const vary = (part: string) =>
      this.pick(['*', '*', '*', '**', '**', `${literalGlob([...part][0] ?? '')}*`, '[!/]*']);
    return name
      .split('/')
      .map((part) => this.maybe(vary(part), 0.4) ?? literalGlob(part))
      .join('/');
  }

  queryOver(all: readonly Event[]): Query {
    const { namespace, type, tags } = this.pick(all);
    const globs = [namespace, this.pick(all).namespace]
      .slice(0, this.pick([1, 1, 2]))
      .map((name) => this.globFor(name));
    const query = compileQuery({
      globs,
      exclude: this.maybe([this.globFor(this.pick(all).namespace)], 0.1),
      ignoreCase: this.maybe(true, 0.2),
      types: type === undefined ? undefined : this.maybe([type], 0.2),
      tags: this.maybe(tags?.slice(-1), 0.2),
    });
    const scope = this.maybe(compileNamespaces({ globs: [this.globFor(namespace)] }), 0.2);
    return scope === undefined ? query : { ...query, namespaces: narrowed(query.namespaces, scope) };
  }
}
