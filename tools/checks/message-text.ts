/** Finds product code that branches on the text of a message, so that rewording the message would change behaviour. */
import ts from 'typescript';

import type { Problem } from './check.ts';
import { isProductCode } from './workspace.ts';

/** The files that may match text, each with the author of that text: another program or an earlier release. */
const TEXT_MATCHERS: ReadonlyMap<string, string> = new Map([
  ['apps/registry/src/backup/replay/migration/old-events.ts', 'earlier releases'],
  ['apps/registry/src/cluster/migration/text-reasons.ts', 'earlier releases'],
  ['apps/registry/src/store/records/user-state-record.ts', 'earlier releases'],
  ['apps/root-proxy/src/auth/revocation-checker.ts', 'earlier releases'],
  ['apps/root-proxy/src/rpc/agent-upgrades.ts', 'the loader of Linux, and earlier releases'],
  ['libs/features/ssh/src/cli/sshd/config.ts', 'OpenSSH'],
  ['apps/registry/src/backup/encryption.ts', 'age'],
  ['apps/registry/src/certificates/web/acme/issuer.ts', "Let's Encrypt"],
  ['apps/registry/src/store/store-remedy.ts', 'Node and OpenSSL'],
  ['libs/features/ssh/src/login.ts', 'ssh2'],
  ['libs/features/ssh/src/ssh2-internals/limits.ts', 'ssh2'],
  ['libs/core/net/src/file-descriptors.ts', 'Linux'],
  ['libs/core/store/src/etcd/maintenance.ts', 'etcd'],
  ['libs/core/store/src/etcd/classify-error.ts', 'etcd and grpc-js'],
  ['libs/core/store/src/etcd/requests.ts', 'grpc-js'],
]);

/** Names of the variables, properties and functions that hold or return a message. */
const MESSAGE_NAME = /^(?:message|details?|problem|why|warning|remedy|hint|reason)$|[a-z](?:Message|Detail)$/;
const SEARCHES = new Set(['includes', 'startsWith', 'endsWith', 'indexOf', 'match', 'search']);
const PATTERN_TESTS = new Set(['test', 'exec']);
const EQUALITY = new Set([ts.SyntaxKind.EqualsEqualsEqualsToken, ts.SyntaxKind.ExclamationEqualsEqualsToken]);
/** Two words in a row, which no code has. */
const PROSE = /[a-z]{2} [a-z]{2}/;
const CONSTANT = /^[A-Z][A-Z0-9_]+$/;

/** Checks one file. The check goes by names and literals, not by types, so it cannot find every case. */
export function findMessageTextProblems(file: string, text: string): readonly Problem[] {
  if (!isProductCode(file)) return [];
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest);
  const lines = new Set<number>();
  const visit = (node: ts.Node): void => {
    if (matchesText(node, source)) lines.add(source.getLineAndCharacterOfPosition(node.getStart(source)).line + 1);
    ts.forEachChild(node, visit);
  };
  visit(source);
  if (TEXT_MATCHERS.has(file)) {
    const message = 'no longer matches message text; remove it from the list in tools/checks/message-text.ts';
    return lines.size > 0 ? [] : [{ file, message }];
  }
  const message =
    'branches on message text; use a reason code, or list the file in tools/checks/message-text.ts if the text comes from another program or an earlier release';
  return [...lines].map((line) => ({ file, line, message }));
}

function matchesText(node: ts.Node, source: ts.SourceFile): boolean {
  if (ts.isCaseClause(node)) return isProse(node.expression);
  if (ts.isBinaryExpression(node) && EQUALITY.has(node.operatorToken.kind)) {
    const compares = (one: ts.Node, other: ts.Node): boolean =>
      isProse(other) || (isMessage(one) && mayBeTextConstant(other, source));
    return compares(node.left, node.right) || compares(node.right, node.left);
  }
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false;
  const { expression: receiver, name } = node.expression;
  const [argument] = node.arguments;
  if (argument === undefined) return false;
  if (SEARCHES.has(name.text)) return isMessage(receiver) || isProse(argument);
  // A pattern that is applied to a bare `reason` validates what a user typed.
  const isInput = ts.isIdentifier(argument) && argument.text === 'reason';
  return PATTERN_TESTS.has(name.text) && ((isMessage(argument) && !isInput) || isProse(receiver));
}

function isMessage(node: ts.Node): boolean {
  if (ts.isIdentifier(node)) return MESSAGE_NAME.test(node.text);
  if (ts.isPropertyAccessExpression(node)) return isMessage(node.name);
  if (ts.isParenthesizedExpression(node)) return isMessage(node.expression);
  if (ts.isBinaryExpression(node)) return isMessage(node.left);
  if (!ts.isCallExpression(node)) return false;
  // Either `errorMessage(error)`, or a method of a message, such as `message.toLowerCase()`.
  const callee = node.expression;
  return isMessage(ts.isPropertyAccessExpression(callee) ? callee.expression : callee);
}

function isProse(node: ts.Node): boolean {
  if (ts.isTemplateExpression(node))
    return [node.head, ...node.templateSpans.map(({ literal }) => literal)].some(({ text }) => PROSE.test(text));
  return (ts.isStringLiteralLike(node) || ts.isRegularExpressionLiteral(node)) && PROSE.test(node.text);
}

/** Whether the node names a constant that is imported, or that this file defines as prose. */
function mayBeTextConstant(node: ts.Node, source: ts.SourceFile): boolean {
  if (!ts.isIdentifier(node) || !CONSTANT.test(node.text)) return false;
  const value = source.statements
    .filter((statement) => ts.isVariableStatement(statement))
    .flatMap(({ declarationList }) => declarationList.declarations)
    .find(({ name }) => ts.isIdentifier(name) && name.text === node.text)?.initializer;
  return value === undefined || isProse(value);
}
