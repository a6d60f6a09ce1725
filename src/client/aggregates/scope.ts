import { invalidArgument } from '../../base/index.js';
import { DEFAULT_GLOB, literalGlob } from '../../event/index.js';
import { checkTexts } from '../arguments.js';
import { optionsCheck } from '../option-check.js';
import { warnOnce } from '../warnings.js';

/** An aggregate's events: a namespace and its descendants, or the matches of globs. */
export type AggregateScope = string | { readonly glob: string | readonly string[] };

const checkScope = optionsCheck<Exclude<AggregateScope, string>>({ glob: 'any' });

/** Each level needs two globs, and a condition can have at most 16. */
const DOTTED_LEVELS_MAX = 7;

/**
 * The globs of an aggregate. Wildcards skip components with a leading dot, so each such level below the namespace needs
 * more globs. Reads look one level further than has been seen. Conditions cover the levels that have been seen, because
 * only plain subtrees can share a batch.
 */
export class Scope {
  conditionGlobs: readonly string[];
  readGlobs: readonly string[];
  /** The namespace with a trailing slash. Undefined if the globs are fixed. */
  private readonly path: string | undefined;
  private dottedLevels = 0;

  constructor(of: AggregateScope) {
    if (typeof of !== 'string' || of === '/') {
      this.conditionGlobs = of === '/' ? [DEFAULT_GLOB] : globsOf(of);
      this.readGlobs = this.conditionGlobs;
      return;
    }
    if (of.includes('*'))
      warnOnce(`aggregate ${of}: a string is a literal namespace; for a pattern, pass { glob }`, '*');
    const namespace = of.endsWith('/') ? of.slice(0, -1) : of;
    const literal = literalGlob(namespace);
    this.path = `${namespace}/`;
    this.conditionGlobs = [literal, `${literal}/**`];
    this.readGlobs = withDottedLevel(this.conditionGlobs);
  }

  /** Extends the globs to cover a namespace below the aggregate's. */
  include(namespace: unknown): void {
    const { path } = this;
    if (path === undefined || typeof namespace !== 'string') return;
    if (!namespace.includes('/.', path.length - 1) || !namespace.startsWith(path)) return;
    const levels = namespace.slice(path.length - 1).split('/.').length - 1;
    if (levels > DOTTED_LEVELS_MAX)
      throw invalidArgument(
        `${namespace}: an aggregate covers at most ${DOTTED_LEVELS_MAX} components with a leading dot`,
      );
    for (; this.dottedLevels < levels; this.dottedLevels++) {
      this.conditionGlobs = this.readGlobs;
      this.readGlobs = withDottedLevel(this.readGlobs);
    }
  }
}

function withDottedLevel(globs: readonly string[]): string[] {
  const below = globs.at(-1);
  return [...globs, `${below}/.*`, `${below}/.*/**`];
}

function globsOf(of: Exclude<AggregateScope, string>): readonly string[] {
  checkScope(of, 'of');
  const globs = typeof of.glob === 'string' ? [of.glob] : of.glob;
  checkTexts(globs, 'glob');
  if (globs.length === 0) throw invalidArgument('glob: at least one glob is required');
  return globs;
}
