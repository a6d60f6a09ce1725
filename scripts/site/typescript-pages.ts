import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Application, Comment, type ProjectReflection, type Reflection, ReflectionKind } from 'typedoc';
import type { Pages } from './manual-pages.ts';

/** Generates the TypeScript reference from the comments in the source, with the settings in site/typedoc.json. */
export async function typescriptPages(root: string): Promise<Pages> {
  const out = mkdtempSync(join(tmpdir(), 'flotilla-typedoc-'));
  try {
    const typedoc = await Application.bootstrapWithPlugins({ options: join(root, 'site/typedoc.json'), out });
    const project = await typedoc.convert();
    if (project !== undefined) {
      describeModules(project, root);
      dropInheritedSummaries(project);
      await typedoc.generateOutputs(project);
    }
    if (project === undefined || typedoc.logger.hasErrors()) throw new Error('TypeDoc failed; see its output above');
    const paths = readdirSync(out, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.md'));
    return new Map(paths.map((path) => [`typescript/${path.replaceAll('\\', '/')}`, readFileSync(join(out, path))]));
  } finally {
    rmSync(out, { recursive: true });
  }
}

/** Names each module as programs import it, and describes it with the first line of its entry point. */
function describeModules(project: ProjectReflection, root: string): void {
  for (const entry of project.children ?? []) {
    const [, text = ''] =
      /^\/\*\* (.+) \*\//.exec(readFileSync(join(root, 'src', entry.name, 'index.ts'), 'utf8')) ?? [];
    entry.comment = new Comment([{ kind: 'text', text }]);
    entry.name = entry.name === 'node' ? 'flotilla' : `flotilla/${entry.name}`;
  }
}

/** TypeDoc gives an interface without a comment that of its parent, which describes only a part of it. */
function dropInheritedSummaries(project: ProjectReflection): void {
  const summaryOf = (each?: Reflection): string => Comment.combineDisplayParts(each?.comment?.summary);
  const heirs = project
    .getReflectionsByKind(ReflectionKind.Interface)
    .filter(
      (each) =>
        each.isDeclaration() &&
        each.extendedTypes?.some((type) => type.type === 'reference' && summaryOf(type.reflection) === summaryOf(each)),
    );
  for (const heir of heirs) heir.comment = new Comment();
}
