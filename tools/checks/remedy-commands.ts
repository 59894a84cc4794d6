/** Finds messages that can reach a browser and that name, as mere text, a command for which the web UI has a control. */
import ts from 'typescript';
import { REMEDY_COMMANDS } from '@xylem/base';

import type { Problem } from './check.ts';
import { isProductCode } from './workspace.ts';

const SERVER_CODE =
  /^(?:apps\/(?:registry|root-proxy)\/|libs\/core\/(?:operations|policy|proxy|status)\/|libs\/features\/[^/]+\/src\/(?:proxy|registry)\/)/;

/** The files and directories whose messages with a command the web UI never shows, each with their reader. */
const OTHER_READERS: ReadonlyMap<string, string> = new Map([
  ['apps/registry/src/access/policy/host-names.ts', 'xylem publish, and xylem server'],
  ['apps/registry/src/backup/', 'xylem restore'],
  ['apps/registry/src/certificates/ca/open-ca.ts', 'a service that renews its certificate'],
  ['apps/registry/src/certificates/identities/returns.ts', 'a machine that returns'],
  ['apps/registry/src/machines/fleet/join-operations.ts', 'xylem join'],
  ['apps/registry/src/machines/fleet/joins.ts', 'xylem join'],
  ['apps/registry/src/resources/plan.ts', 'xylem apply'],
  ['apps/root-proxy/src/http/apps/cors.ts', "the developer of an app's client"],
  ['apps/root-proxy/src/rpc/response-size.ts', 'xylem ls'],
  ['libs/features/ssh/src/registry/operations.ts', 'xylem ssh'],
]);

/** `xylem login` is left out, because most messages that name it are about the CLI's own login. */
const COMMANDS = Object.values(REMEDY_COMMANDS).filter((command) => command !== REMEDY_COMMANDS['sign-in']);
/** The web UI has no counterpart of these flags. */
const CLI_ONLY = /[^;,)]* --(?:uses|role|json|requestable)/;
const COMMAND = new RegExp(`(?:${COMMANDS.join('|')})(?![\\w-])(?!${CLI_ONLY.source})`);

export function findRemedyCommandProblems(file: string, text: string): readonly Problem[] {
  if (!isProductCode(file) || !SERVER_CODE.test(file) || !text.includes('xylem ')) return [];
  if (OTHER_READERS.keys().some((path) => file.startsWith(path))) return [];
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest);
  const problems: Problem[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isCallExpression(node) && node.expression.getText(source) === 'suggest') return;
    const [command] =
      (ts.isStringLiteral(node) || ts.isTemplateLiteralToken(node) ? COMMAND.exec(node.text) : []) ?? [];
    if (command !== undefined) {
      const line = source.getLineAndCharacterOfPosition(node.getStart(source)).line + 1;
      const message = `names "${command}" as text; use suggest(), so that the web UI can name its control, or list the file in tools/checks/remedy-commands.ts if no browser gets the message`;
      problems.push({ file, line, message });
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return problems;
}
