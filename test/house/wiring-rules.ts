import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import ts from 'typescript';
import type { Finding } from './tidy-rules.ts';

/**
 * Finds constructors that pass out a callback that reads a field that is not assigned yet. Such a callback only works
 * if it happens to be called late, and suggests that the classes are split in the wrong place.
 */
export function lateFields(root: string): Finding[] {
  return productionClasses(root).flatMap(([path, node]) => {
    const late = [...new Set(lateFieldsOf(node))].map((field) => `${node.name?.text}.${field}`);
    return late.map((field) => `${path}: a callback that reads ${field} is passed on before that field is assigned`);
  });
}

function lateFieldsOf(node: ts.ClassDeclaration): string[] {
  const made = constructorOf(node);
  if (made?.body === undefined) return [];
  const waiting = new Set(
    node.members
      .filter(ts.isPropertyDeclaration)
      .filter(({ initializer, type }) => initializer === undefined && !mayBeUndefined(type))
      .map(({ name }) => name.getText()),
  );
  const found: string[] = [];
  for (const statement of made.body.statements) {
    visit(statement, (each) => {
      if (ts.isNewExpression(each) || ts.isCallExpression(each))
        for (const argument of each.arguments ?? []) found.push(...reachedFrom(argument, waiting));
    });
    visit(statement, (each) => {
      if (isAssignment(each) && isFieldOfThis(each.left)) waiting.delete(each.left.name.text);
    });
  }
  return found;
}

/** Fields whose type includes undefined are exempt, because they model state and their readers must check them. */
function mayBeUndefined(type: ts.TypeNode | undefined): boolean {
  return (
    type !== undefined &&
    ts.isUnionTypeNode(type) &&
    type.types.some(({ kind }) => kind === ts.SyntaxKind.UndefinedKeyword)
  );
}

function reachedFrom(argument: ts.Node, waiting: ReadonlySet<string>): string[] {
  const found: string[] = [];
  visit(argument, (each) => {
    if (!ts.isArrowFunction(each)) return;
    visit(each.body, (inner) => {
      if (isFieldOfThis(inner) && waiting.has(inner.name.text)) found.push(inner.name.text);
    });
  });
  return found;
}

function isFieldOfThis(node: ts.Node): node is ts.PropertyAccessExpression {
  return ts.isPropertyAccessExpression(node) && node.expression.kind === ts.SyntaxKind.ThisKeyword;
}

function isAssignment(node: ts.Node): node is ts.BinaryExpression {
  return ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.EqualsToken;
}

function visit(node: ts.Node, see: (node: ts.Node) => void): void {
  see(node);
  ts.forEachChild(node, (child) => visit(child, see));
}

function productionClasses(root: string): [path: string, node: ts.ClassDeclaration][] {
  return ts.sys.readDirectory(root, ['.ts'], ['src/codecs/gen'], ['src', 'cli']).flatMap((file) => {
    const path = relative(root, file);
    const source = ts.createSourceFile(file, readFileSync(file, 'utf8'), ts.ScriptTarget.Latest, true);
    return source.statements.filter(ts.isClassDeclaration).map((node): [string, ts.ClassDeclaration] => [path, node]);
  });
}

function constructorOf(node: ts.ClassDeclaration): ts.ConstructorDeclaration | undefined {
  return node.members.find(ts.isConstructorDeclaration);
}
