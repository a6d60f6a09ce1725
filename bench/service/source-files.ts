import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Site } from './counter.ts';

/** The code of one source file in a bundle. */
interface Section {
  readonly file: string;
  readonly line: number;
  readonly offset: number;
}

/** esbuild starts each section with such a comment. */
const HEADING = /^\/\/ (\S+\.[cm]?[jt]s)$/;

const LEADING_FOLDERS = /^.*node_modules\/|^.*\/(?=bench\/)|^\.setup\/dist\/|^src\//;

/** Finds the source file of a function in the bundles, which have no source maps. */
export class SourceFiles {
  private readonly sections = new Map<string, readonly Section[]>();

  fileOf({ url, line, offset = 0 }: Site): string {
    const sections = this.sections.get(url) ?? sectionsOf(url);
    this.sections.set(url, sections);
    const section = sections.findLast((each) => (line === undefined ? each.offset <= offset : each.line <= line));
    return (section?.file ?? url).replace(LEADING_FOLDERS, '');
  }
}

function sectionsOf(url: string): Section[] {
  const path = url.startsWith('file:') ? fileURLToPath(url) : url;
  if (!existsSync(path)) return [];
  const sections: Section[] = [];
  let offset = 0;
  for (const [line, text] of readFileSync(path, 'utf8').split('\n').entries()) {
    const file = HEADING.exec(text)?.[1];
    if (file !== undefined) sections.push({ file, line, offset });
    offset += text.length + 1;
  }
  return sections;
}
