/** Finds product code that uses a private interface of Node or of a dependency outside the places that exist for it. */
import ts from 'typescript';

import type { Problem } from './check.ts';
import { isProductCode } from './workspace.ts';

const PLACES = [
  'libs/core/net/src/node-internals/',
  'libs/features/ssh/src/ssh2-internals/',
  'libs/core/grpc/src/grpc-internals.ts',
];
/** `_unknownFields` is a documented field of the generated protobuf messages. */
const PRIVATE_NAME = /^_(?!unknownFields$)[a-z][A-Za-z]*$/;
const PRIVATE_MODULE = /^(?:ssh2\/lib\/|@grpc\/grpc-js\/build\/|(?:node:)?_(?:http|stream|tls)_)/;

/** Checks one file. The check goes by names, so it misses a private field whose name has no leading underscore. */
export function findPrivateInterfaceProblems(file: string, text: string): readonly Problem[] {
  if (!isProductCode(file) || PLACES.some((place) => file.startsWith(place))) return [];
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest);
  const lines = new Set<number>();
  const visit = (node: ts.Node): void => {
    if (isPrivateUse(node)) lines.add(source.getLineAndCharacterOfPosition(node.getStart(source)).line + 1);
    ts.forEachChild(node, visit);
  };
  visit(source);
  const message = 'uses a private interface; move the use to a directory in docs/internals/private-interfaces.md';
  return [...lines].map((line) => ({ file, line, message }));
}

function isPrivateUse(node: ts.Node): boolean {
  if (ts.isStringLiteral(node)) return PRIVATE_MODULE.test(node.text);
  if (ts.isPropertyAccessExpression(node)) return isPrivateMember(node.expression, node.name.text);
  if (ts.isElementAccessExpression(node)) return isPrivateKey(node.expression, node.argumentExpression);
  if (ts.isObjectBindingPattern(node))
    return node.elements.some(
      ({ name, propertyName: key = name }) => ts.isIdentifier(key) && PRIVATE_NAME.test(key.text),
    );
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false;
  const [owner, key] = node.arguments;
  return isNamed(node.expression.expression, 'Reflect') && owner !== undefined && isPrivateKey(owner, key);
}

function isPrivateKey(owner: ts.Node, key: ts.Node | undefined): boolean {
  return key !== undefined && ts.isStringLiteralLike(key) && isPrivateMember(owner, key.text);
}

function isPrivateMember(owner: ts.Node, name: string): boolean {
  // A subclass of a stream implements and calls methods such as `_read`.
  if (owner.kind === ts.SyntaxKind.ThisKeyword || owner.kind === ts.SyntaxKind.SuperKeyword) return false;
  return (
    PRIVATE_NAME.test(name) || name === 'getOwnPropertySymbols' || (name === 'binding' && isNamed(owner, 'process'))
  );
}

function isNamed(node: ts.Node, name: string): boolean {
  return ts.isIdentifier(node) && node.text === name;
}
