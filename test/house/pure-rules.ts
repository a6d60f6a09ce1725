import ts from 'typescript';
import { codeFiles, type Finding, read } from './tidy-rules.ts';

const PURE_FOLDERS = ['src/base', 'src/event', 'src/raft', 'src/state-machines'];
/** Folders whose decisions must depend only on their inputs. src/base only provides building blocks for them. */
const DECIDING_FOLDERS = ['src/event', 'src/raft', 'src/state-machines'];
/** The only function type that may be injected. It is seeded, so it is deterministic. */
const RANDOM_SOURCE = 'Random';

/**
 * Finds uses of clocks, randomness, async code, the process and locale-dependent functions in pure folders. The
 * compiler catches some of these, but not language built-ins such as `Date`, `Math` and `Promise`.
 */
export function impurities(root: string): Finding[] {
  return codeFiles(root)
    .filter((path) => isIn(path, PURE_FOLDERS))
    .flatMap((path) => findings(parse(root, path), impurity));
}

const FORBIDDEN_NAMES = new Set([
  ...['performance', 'process', 'Buffer', 'console', 'crypto', 'globalThis', 'Promise', 'Intl', 'fetch', 'require'],
  ...[
    'setTimeout',
    'setInterval',
    'setImmediate',
    'queueMicrotask',
    'structuredClone',
    'WeakRef',
    'FinalizationRegistry',
  ],
]);

function impurity(node: ts.Node): string | undefined {
  if (node.kind === ts.SyntaxKind.AsyncKeyword) return 'async';
  if (ts.isAwaitExpression(node)) return 'await';
  if (ts.isForOfStatement(node) && node.awaitModifier !== undefined) return 'for await';
  if (ts.isPropertyAccessExpression(node)) {
    const text = `${node.expression.getText()}.${node.name.text}`;
    if (text === 'Date.now' || text === 'Math.random') return text;
    if (/^(toLocale\w*|localeCompare)$/.test(node.name.text)) return node.name.text;
  }
  if ((ts.isNewExpression(node) || ts.isCallExpression(node)) && node.expression.getText() === 'Date') {
    if (ts.isCallExpression(node) || (node.arguments?.length ?? 0) === 0) return 'the present time by Date';
  }
  if (ts.isIdentifier(node) && FORBIDDEN_NAMES.has(node.text) && !isMemberName(node)) return node.text;
  return undefined;
}

/** Whether the identifier is a property name, as in `state.process` or `{ process: … }`, rather than a global. */
function isMemberName(node: ts.Identifier): boolean {
  const parent = node.parent;
  if (ts.isPropertyAccessExpression(parent)) return parent.name === node;
  return (
    (ts.isPropertyAssignment(parent) ||
      ts.isPropertySignature(parent) ||
      ts.isPropertyDeclaration(parent) ||
      ts.isMethodDeclaration(parent)) &&
    parent.name === node
  );
}

/**
 * Finds injected callbacks in pure folders, which must receive all information as input. No class may store a function,
 * and no interface may require one, except the seeded random source. A function that is only used during the call that
 * receives it, such as a comparator, counts as input.
 */
export function callbacksIntoDecisions(root: string): Finding[] {
  const sources = codeFiles(root)
    .filter((path) => isIn(path, PURE_FOLDERS))
    .map((path) => parse(root, path));
  const functionTypes = new Set(sources.flatMap(namedFunctionTypes).filter((name) => name !== RANDOM_SOURCE));
  return sources
    .filter(({ fileName }) => isIn(fileName, DECIDING_FOLDERS))
    .flatMap((source) => findings(source, (node) => keptFunction(node, functionTypes)));
}

function namedFunctionTypes(source: ts.SourceFile): string[] {
  return source.statements.flatMap((statement) =>
    ts.isTypeAliasDeclaration(statement) && holdsFunction(statement.type, new Set()) ? [statement.name.text] : [],
  );
}

function keptFunction(node: ts.Node, functionTypes: ReadonlySet<string>): string | undefined {
  const isKept =
    ts.isPropertySignature(node) ||
    ts.isPropertyDeclaration(node) ||
    (ts.isParameter(node) && ts.isConstructorDeclaration(node.parent));
  const isOption =
    ts.isMethodSignature(node) &&
    ts.isInterfaceDeclaration(node.parent) &&
    /(Options|Settings)$/.test(node.parent.name.text);
  if (!isOption && !(isKept && node.type !== undefined && holdsFunction(node.type, functionTypes))) return undefined;
  return `${node.name?.getText()} is an injected callback: pass its result as an input instead`;
}

/** Whether the type is a function type, an alias of one or a union that includes one. Nested functions do not count. */
function holdsFunction(type: ts.TypeNode, functionTypes: ReadonlySet<string>): boolean {
  if (ts.isFunctionTypeNode(type)) return true;
  if (ts.isParenthesizedTypeNode(type)) return holdsFunction(type.type, functionTypes);
  if (ts.isUnionTypeNode(type)) return type.types.some((each) => holdsFunction(each, functionTypes));
  return ts.isTypeReferenceNode(type) && functionTypes.has(type.typeName.getText());
}

function isIn(path: string, folders: readonly string[]): boolean {
  return folders.some((folder) => path.startsWith(`${folder}/`));
}

function parse(root: string, path: string): ts.SourceFile {
  return ts.createSourceFile(path, read(root, path), ts.ScriptTarget.Latest, true);
}

export function findings(source: ts.SourceFile, judge: (node: ts.Node) => string | undefined): Finding[] {
  const found: Finding[] = [];
  const visit = (node: ts.Node): void => {
    const what = judge(node);
    if (what !== undefined)
      found.push(`${source.fileName}:${source.getLineAndCharacterOfPosition(node.getStart()).line + 1}: ${what}`);
    ts.forEachChild(node, visit);
  };
  visit(source);
  return found;
}
