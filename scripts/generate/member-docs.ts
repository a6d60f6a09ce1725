/** Turns the doc comments of an interface's properties, or of a list of codes, into table rows. */
import { readFileSync } from 'node:fs';
import ts from 'typescript';

type Member = ts.PropertySignature | ts.StringLiteral;

/** The properties of the interface `name` in a file of src/. */
export function propertyRows(path: string, name: string): string[][] {
  return rowsOf(path, name, ts.isPropertySignature);
}

/** The string literals in the declaration `name`. */
export function codeRows(path: string, name: string): string[][] {
  return rowsOf(path, name, ts.isStringLiteral);
}

function rowsOf(path: string, name: string, isMember: (node: ts.Node) => node is Member): string[][] {
  const text = readFileSync(new URL(`../../src/${path}`, import.meta.url), 'utf8');
  const file = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true);
  const declaration = find(file, (node) => ts.isInterfaceDeclaration(node) || ts.isVariableDeclaration(node)).find(
    (node) => node.name.getText() === name,
  );
  if (declaration === undefined) throw new Error(`${path} does not declare ${name}`);
  return find(declaration, isMember).map((member, at, members) => {
    const label = ts.isStringLiteral(member) ? member.text : member.name.getText();
    const before = text.slice(members[at - 1]?.end ?? declaration.getStart(), member.getStart());
    const summary = /\/\*\*(.*?)(?:@example|\*\/)/s.exec(before)?.[1];
    if (summary === undefined) throw new Error(`${path}: ${label} of ${name} needs a doc comment`);
    return [`\`${label}\``, summary.replace(/\s*\n\s*\*? */g, ' ').trim()];
  });
}

function find<Found extends ts.Node>(node: ts.Node, matches: (node: ts.Node) => node is Found): Found[] {
  return matches(node) ? [node] : node.getChildren().flatMap((child) => find(child, matches));
}
