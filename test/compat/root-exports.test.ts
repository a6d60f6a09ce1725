import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import ts from 'typescript';

test('editors mark every export of the package root as deprecated, except open() and what it needs', () => {
  const files = new Map<string, string>();
  for (const name of ['index', 'compat/offline-tools', 'compat/start-node']) {
    const source = readFileSync(`src/node/${name}.ts`, 'utf8');
    files.set(`/node/${name}.d.ts`, ts.transpileDeclaration(source, {}).outputText);
  }
  // The other modules are replaced by empty declarations, because compiling them takes many seconds.
  const index = ts.createSourceFile('index.d.ts', files.get('/node/index.d.ts') ?? '', ts.ScriptTarget.Latest);
  const names: string[] = [];
  for (const { exportClause, moduleSpecifier } of index.statements.filter(ts.isExportDeclaration)) {
    const path = new URL(moduleSpecifier.text, 'file:///node/').pathname.replace(/js$/, 'd.ts');
    for (const { name, propertyName = name } of exportClause.elements) {
      names.push(name.text);
      if (!/offline-tools|start-node/.test(path))
        files.set(path, `${files.get(path) ?? ''}export declare class ${propertyName.text} {}\n`);
    }
  }
  const program = `import { ${names.join(', ')} } from './node/index.js';`;
  files.set('/app.ts', program);
  const service = ts.createLanguageService({
    getCompilationSettings: () => ({ noLib: true }),
    getScriptFileNames: () => ['/app.ts'],
    getScriptVersion: () => '1',
    getScriptSnapshot: (path) => ts.ScriptSnapshot.fromString(files.get(path) ?? ''),
    getCurrentDirectory: () => '/',
    getDefaultLibFileName: () => '',
    fileExists: (path) => files.has(path),
    readFile: (path) => files.get(path),
  });
  const deprecated = service
    .getSuggestionDiagnostics('/app.ts')
    .filter(({ reportsDeprecated }) => reportsDeprecated)
    .map(({ start, length }) => program.slice(start, start + length));
  const current = names.filter((name) => !deprecated.includes(name));
  assert.deepEqual(current.sort(), ['ConnectOptions', 'OpenOptions', 'Store', 'VERSION', 'open']);
});
