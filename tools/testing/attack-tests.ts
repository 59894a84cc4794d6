/** Finds the tests of attacks in source text, without running it. */
import ts from 'typescript';

/** A test whose name starts with an attack ID. */
export interface AttackTest {
  readonly id: string;
  /**
   * Whether it is declared while another test runs. A filter on test names skips that other test, and so never sees
   * this one.
   */
  readonly isSubtest: boolean;
}

const MENTIONS_ATTACK = /['"`]A\d+: /;
/** The functions that declare a test or a suite. */
const DECLARES = /^(?:test|it|describe|suite|\w+\.test)$/;

/** Returns the attack ID from a test name that starts with the ID and a colon. */
export function parseAttackId(name: string): string | undefined {
  return /^(A\d+): /.exec(name)?.[1];
}

/** Returns the attack tests that a test file declares with a literal name. */
export function findAttackTests(source: string): readonly AttackTest[] {
  if (!MENTIONS_ATTACK.test(source)) return [];
  const found: AttackTest[] = [];
  const visit = (node: ts.Node, isInTest: boolean): void => {
    const callee = ts.isCallExpression(node) ? node.expression.getText() : '';
    if (/^(?:test|it|describe|suite)\.(?:skip|todo)$/.test(callee)) return;
    const declares = ts.isCallExpression(node) && DECLARES.test(callee);
    const id = declares ? parseAttackId(leadingText(node.arguments[0])) : undefined;
    if (id !== undefined) found.push({ id, isSubtest: isInTest || callee.includes('.') });
    ts.forEachChild(node, (child) => visit(child, isInTest || (declares && /(?:test|it)$/.test(callee))));
  };
  visit(ts.createSourceFile('test.ts', source, ts.ScriptTarget.Latest, true), false);
  return found;
}

function leadingText(name: ts.Expression | undefined): string {
  if (name === undefined) return '';
  if (ts.isTemplateExpression(name)) return name.head.text;
  return ts.isStringLiteralLike(name) ? name.text : '';
}
