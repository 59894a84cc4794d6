/** Reads the numeric constants of source files without running them, so that private constants are found too. */
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import ts from 'typescript';

import { isProductCode, listFiles } from '../checks/workspace.ts';

export interface NumericConstant {
  readonly file: string;
  /** The names of the enclosing variables, functions and properties, outermost first. */
  readonly path: readonly string[];
  readonly value: number;
}

const OPERATORS = new Map<ts.SyntaxKind, (a: number, b: number) => number>([
  [ts.SyntaxKind.PlusToken, (a, b) => a + b],
  [ts.SyntaxKind.MinusToken, (a, b) => a - b],
  [ts.SyntaxKind.AsteriskToken, (a, b) => a * b],
  [ts.SyntaxKind.SlashToken, (a, b) => a / b],
  [ts.SyntaxKind.AsteriskAsteriskToken, (a, b) => a ** b],
  [ts.SyntaxKind.LessThanLessThanToken, (a, b) => a << b],
]);

/** Returns the product's source files by their names without directory and extension. */
export function listProductFiles(root: string): ReadonlyMap<string, readonly string[]> {
  const files = listFiles(root).filter((file) => isProductCode(file) && file.includes('/src/'));
  return Map.groupBy(files, (file) => basename(file).replace(/\.tsx?$/, ''));
}

/** Returns every constant expression in a file, under the name of the declaration that contains it. */
export function readConstants(root: string, file: string): readonly NumericConstant[] {
  const source = ts.createSourceFile(file, readFileSync(join(root, file), 'utf8'), ts.ScriptTarget.ESNext);
  const constants: NumericConstant[] = [];
  const byName = new Map<string, number>();
  const visit = (node: ts.Node, path: readonly string[]): void => {
    const value = evaluate(node, byName);
    if (value !== undefined) return void constants.push({ file, path, value });
    const name = declaredName(node);
    if (ts.isVariableDeclaration(node) && node.initializer && name !== undefined && path.length === 0) {
      const initial = evaluate(node.initializer, byName);
      if (initial !== undefined) byName.set(name, initial);
    }
    ts.forEachChild(node, (child) => {
      if (name === undefined) visit(child, path);
      else if (!ts.isIdentifier(child) || child.text !== name) visit(child, [...path, name]);
    });
  };
  visit(source, []);
  return constants;
}

function declaredName(node: ts.Node): string | undefined {
  const isNamed =
    ts.isVariableDeclaration(node) ||
    ts.isPropertyAssignment(node) ||
    ts.isPropertyDeclaration(node) ||
    ts.isBindingElement(node) ||
    ts.isParameter(node) ||
    ts.isFunctionDeclaration(node) ||
    ts.isMethodDeclaration(node);
  return isNamed && node.name !== undefined && ts.isMemberName(node.name) ? node.name.text.replace('#', '') : undefined;
}

function evaluate(node: ts.Node, byName: ReadonlyMap<string, number>): number | undefined {
  if (ts.isNumericLiteral(node)) return Number(node.text);
  if (ts.isIdentifier(node)) return byName.get(node.text);
  if (ts.isParenthesizedExpression(node)) return evaluate(node.expression, byName);
  if (!ts.isBinaryExpression(node)) return undefined;
  const [left, right] = [evaluate(node.left, byName), evaluate(node.right, byName)];
  return left === undefined || right === undefined ? undefined : OPERATORS.get(node.operatorToken.kind)?.(left, right);
}
