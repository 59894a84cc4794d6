/** Finds the tests of attacks in source text, without running it. */
import ts from 'typescript';

const MENTIONS_ATTACK = /['"`]A\d+: /;
/** The functions that declare a test or a suite. */
const DECLARES = /^(?:test|it|describe|suite|\w+\.test)$/;

/** Returns the attack ID from a test name that starts with the ID and a colon. */
export function parseAttackId(name: string): string | undefined {
  return /^(A\d+): /.exec(name)?.[1];
}

/** Returns the ID of each attack test that a test file declares with a literal name. */
export function findAttackTests(source: string): readonly string[] {
  if (!MENTIONS_ATTACK.test(source)) return [];
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    const callee = ts.isCallExpression(node) ? node.expression.getText() : '';
    if (/^(?:test|it|describe|suite)\.(?:skip|todo)$/.test(callee)) return;
    const declares = ts.isCallExpression(node) && DECLARES.test(callee);
    const id = declares ? parseAttackId(leadingText(node.arguments[0])) : undefined;
    if (id !== undefined) found.push(id);
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile('test.ts', source, ts.ScriptTarget.Latest, true));
  return found;
}

function leadingText(name: ts.Expression | undefined): string {
  if (name === undefined) return '';
  if (ts.isTemplateExpression(name)) return name.head.text;
  return ts.isStringLiteralLike(name) ? name.text : '';
}
