/** Finds product code that brings its own HTTP client or its own list of trusted CAs. */
import ts from 'typescript';

import type { Problem } from './check.ts';
import { isProductCode } from './workspace.ts';

/** The files and directories that may use another client, and why. */
const CLIENT_EXCEPTIONS: Readonly<Record<string, string>> = {
  'libs/core/net/src/proxied-fetch.ts': 'is the client',
  'libs/core/net/src/http-proxy.ts': 'sends CONNECT for the client',
  'libs/core/net/src/websocket/upgrade.ts': 'upgrades an open connection',
  'libs/core/http-proxy/src/upstream/': "forwards users' requests through a tunnel",
  'libs/core/connection/src/http-pool.ts': 'pools connections within the deployment',
  'libs/core/api/src/joining/enrolment-exchange.ts': 'uses an open connection within the deployment',
  'apps/cli/src/commands/api/json-api.ts': 'uses an open connection within the deployment',
  'apps/cli/src/commands/apps/checks.ts': 'uses an open connection within the deployment',
  'apps/root-proxy/src/http/ui/peer-forwarder.ts': 'uses an open connection within the deployment',
  'apps/registry/src/access/openid/in-process-http.ts': 'calls a handler in its own process, without a socket',
  'libs/features/service-discovery/src/agent/api-client.ts':
    "trusts only the cluster's CA, and keeps undici out of an agent's memory",
  'libs/features/service-discovery/src/agent/docker-containers.ts': 'uses a local socket',
  'libs/core/service/src/telemetry/otlp-tracing.ts':
    "leaves the transport's OTEL_* variables to the SDK, with the shared CAs",
  'apps/web/': 'runs in a browser',
};
const TRUST_LIST = 'libs/core/net/src/trusted-cas.ts';

const CLIENT_PACKAGE =
  /^(?:undici|axios|got|ky|node-fetch|superagent|gaxios)(?:\/|$)|^@(?:aws-sdk\/|smithy\/|opentelemetry\/exporter-)/;
const HTTP_MODULE = /^(?:node:)?http[s2]?$/;
const CLIENT_EXPORT = /^(?:request|get|connect|Agent|globalAgent|ClientRequest|default)$/;
const TRUST_EXPORT = /^(?:getCACertificates|setDefaultCACertificates|rootCertificates)$/;

/** Checks one file. The check goes by names, so it misses requests that an unlisted package sends. */
export function findHttpClientProblems(file: string, text: string): readonly Problem[] {
  if (!isProductCode(file)) return [];
  const isExcepted = Object.keys(CLIENT_EXCEPTIONS).some((place) => file.startsWith(place));
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
  const problems: Problem[] = [];
  const report = (node: ts.Node, message: string): void =>
    void problems.push({ file, line: source.getLineAndCharacterOfPosition(node.getStart()).line + 1, message });
  const visit = (node: ts.Node): void => {
    if (ts.isTypeNode(node)) return;
    if (!isExcepted && (importsClient(node) || namesClient(node)))
      report(node, 'uses a second HTTP client; use proxiedFetch or directFetch of @xylem/net');
    if (file !== TRUST_LIST && ts.isIdentifier(node) && TRUST_EXPORT.test(node.text))
      report(node, 'builds a second trust list; use trustedCas of @xylem/net');
    ts.forEachChild(node, visit);
  };
  visit(source);
  return problems;
}

function importsClient(node: ts.Node): boolean {
  if (!ts.isStringLiteral(node) || !(CLIENT_PACKAGE.test(node.text) || HTTP_MODULE.test(node.text))) return false;
  const { parent } = node;
  if (ts.isCallExpression(parent))
    return /^(?:import|require|process\.getBuiltinModule)$/.test(parent.expression.getText());
  if (ts.isExportDeclaration(parent)) return !parent.isTypeOnly;
  const clause = ts.isImportDeclaration(parent) ? parent.importClause : undefined;
  if (clause === undefined || clause.phaseModifier === ts.SyntaxKind.TypeKeyword) return false;
  const { name, namedBindings: bindings } = clause;
  if (CLIENT_PACKAGE.test(node.text) || name !== undefined || !bindings || !ts.isNamedImports(bindings)) return true;
  return bindings.elements.some(
    (each) => !each.isTypeOnly && CLIENT_EXPORT.test((each.propertyName ?? each.name).text),
  );
}

function namesClient(node: ts.Node): boolean {
  if (!ts.isIdentifier(node)) return false;
  const { parent, text } = node;
  if (text === 'createRemoteJWKSet') return true;
  if (text === 'WebSocket' || text === 'EventSource') return ts.isNewExpression(parent);
  if (text !== 'fetch') return false;
  if (ts.isPropertyAccessExpression(parent)) return /^(?:global|globalThis|fetch)$/.test(parent.expression.getText());
  if (!ts.isShorthandPropertyAssignment(parent) && 'name' in parent && parent.name === node) return false;
  const declaresIt = (scope: ts.Node): boolean =>
    ts.isFunctionLike(scope) &&
    scope.parameters.some(({ name, initializer }) => name.getText() === text && !initializer);
  return ts.findAncestor(node, declaresIt) === undefined;
}
