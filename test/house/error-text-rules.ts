import ts from 'typescript';
import { findings } from './pure-rules.ts';
import { codeFiles, type Finding, read } from './tidy-rules.ts';

/** The files that may inspect the text of an error, each with the source of that text or the purpose. */
const ADAPTERS: Readonly<Record<string, string>> = {
  'cli/command-line.ts': 'commander',
  'src/base/nested-json.ts': "V8's stack overflow",
  'src/client/options/standard-schema.ts': 'Standard Schema libraries',
  'src/node/config/config-file.ts': 'yaml',
  'src/object-store/s3/refusal.ts': 'S3 servers',
  'src/grpc-transport/grpc-internals/status-texts.ts': 'grpc-js',
  'src/schema/patterns.ts': 're2js',
  'src/storage/disk/failure-texts.ts': 'LevelDB',
  'src/codecs/json/syntax-problem.ts': 'JSON.parse',

  'src/base/released-wording.ts': 'nodes of earlier releases',
  'src/stream/consumers/base/reported-errors.ts': 'consumers, whose protocols carry no error code',
  'src/upgrade/false-quarantine.ts': 'a message that release 0.1.0b stored',

  'src/base/control-characters.ts': 'prints any message on one line',
  'src/client/consumers/error-text.ts': "omits a cause that an application's error already quotes",
  'src/client/tasks/recorded-errors.ts': "omits a cause that a handler's error already quotes",
  'src/node/embedded/options.ts': 'spells the flags in any startup message as options of open()',
  'src/sim/checks/condition-history.ts': 'checks that a message names the right event',
  'web/ui/form.tsx': "spells the field that starts any message of the API as the form's label",
};

const TEXT_NAMES = /^(message|details?|reason)$/;
const INSPECTING =
  /^(includes|startsWith|endsWith|indexOf|lastIndexOf|search|match|matchAll|replace|replaceAll|split)$/;
const KEEPING = /^(toLowerCase|toUpperCase|trim|slice)$/;

/** Finds product code outside the adapters that depends on the wording of an error, and adapters that no longer do. */
export function errorTextUses(root: string): Finding[] {
  return codeFiles(root)
    .filter((path) => /^(src|cli|web)\//.test(path))
    .flatMap((path) => {
      const found = errorTextUsesIn(path, read(root, path));
      if (!(path in ADAPTERS)) return found;
      return found.length > 0 ? [] : [`${path} inspects no error text; remove it from the adapters`];
    });
}

/** Recognizes the text of an error by its name, and follows it through variables but not into other functions. */
export function errorTextUsesIn(path: string, code: string): Finding[] {
  // Parsing takes most of the time.
  if (!/message|detail|reason|String\(/.test(code)) return [];
  return findings(ts.createSourceFile(path, code, ts.ScriptTarget.Latest, true), (node) =>
    isErrorText(inspectedBy(node)) ? 'depends on the text of an error; use its code, a reason or a field' : undefined,
  );
}

function inspectedBy(node: ts.Node): ts.Node | undefined {
  if (ts.isCallExpression(node) && ts.isPropertyAccessExpression(node.expression)) {
    const { name, expression } = node.expression;
    if (INSPECTING.test(name.text)) return expression;
    return name.text === 'test' || name.text === 'exec' ? node.arguments[0] : undefined;
  }
  if (ts.isCaseClause(node)) return isWording(node.expression) ? node.parent.parent.expression : undefined;
  if (!ts.isBinaryExpression(node) || !/^[!=]==$/.test(node.operatorToken.getText())) return undefined;
  if (isWording(node.left)) return node.right;
  return isWording(node.right) ? node.left : undefined;
}

/** A single word is a code or a reason. */
function isWording(node: ts.Node): boolean {
  return ts.isTemplateExpression(node) || (ts.isStringLiteralLike(node) && node.text.includes(' '));
}

function isErrorText(node: ts.Node | undefined): boolean {
  if (node === undefined) return false;
  if (ts.isIdentifier(node)) return TEXT_NAMES.test(node.text) || isErrorText(initializerOf(node));
  if (ts.isPropertyAccessExpression(node)) return TEXT_NAMES.test(node.name.text);
  if (ts.isParenthesizedExpression(node)) return isErrorText(node.expression);
  if (ts.isConditionalExpression(node)) return isErrorText(node.whenTrue) || isErrorText(node.whenFalse);
  if (ts.isBinaryExpression(node)) return isErrorText(node.left) || isErrorText(node.right);
  if (!ts.isCallExpression(node)) return false;
  const callee = node.expression;
  if (ts.isPropertyAccessExpression(callee)) return KEEPING.test(callee.name.text) && isErrorText(callee.expression);
  return /^(messageOf\(|String\((error|cause|failure)\))/.test(node.getText());
}

function initializerOf(use: ts.Identifier): ts.Node | undefined {
  for (let scope = use.parent; !ts.isSourceFile(scope); scope = scope.parent) {
    if (!ts.isBlock(scope)) continue;
    const declared = scope.statements
      .filter(ts.isVariableStatement)
      .flatMap(({ declarationList }) => [...declarationList.declarations])
      .find(({ name, end }) => end <= use.pos && name.getText() === use.text);
    if (declared !== undefined) return declared.initializer;
  }
  return undefined;
}
