/** Words a cause and its remedies for the web UI, where an action is a button or a view. */
import { errorMessage, findExplanation, readExplanation } from '@xylem/base';
import type { Remedy, RemedyAction } from '@xylem/base';
import { findMenuItem, MACHINES_PATH } from '../menu.ts';

const [USERS, POLICY] = ['/administration/users', '/administration/policy'];

/** The words for each action, and the path of the view whose name follows them. */
const CONTROLS: Readonly<Record<RemedyAction, readonly [words: string, path?: string]>> = {
  'see-nodes': ['see', '/'],
  'see-machines': ['see', MACHINES_PATH],
  'see-labels': ['see', '/'],
  'see-users': ['see', USERS],
  'see-apps': ['see', '/apps'],
  'see-app': ['see', '/apps'],
  'see-policy': ['see', POLICY],
  'see-requests': ['see', '/access'],
  'see-connections': ['see', '/connections'],
  'see-publications': ['see', '/published'],
  'see-tokens': ['see', '/administration/tokens'],
  'see-certificates': ['see', '/administration/certificates'],
  'add-machine': ['use “Add a site” or “Add a machine” under', '/'],
  'approve-machine': ['use “Approve” or “Replace” under', MACHINES_PATH],
  'label-machine': ['use “Edit labels” on the machine’s page'],
  'remove-machine': ['use “Remove machine” on the machine’s page'],
  'revoke-certificate': ['use “Revoke” under', '/administration/certificates'],
  'invite-user': ['use “Invite a user” under', USERS],
  'enable-user': ['use “Edit user” on the user’s page'],
  'reset-user': ['use “Edit user” > “Reset credentials” on the user’s page'],
  'edit-app': ['use “Edit” under', '/apps'],
  'share-app': ['use “Share” under', '/apps'],
  'unshare-app': ['use “Share” > “Revoke” under', '/apps'],
  'remove-app': ['use “Remove” under', '/apps'],
  'add-openid-client': ['use “Turn on” in the app’s OpenID dialog'],
  'edit-openid-client': ['use “Save” in the app’s OpenID dialog'],
  'replace-openid-secret': ['use “Replace secret” in the app’s OpenID dialog'],
  'edit-policy': ['use the editor under', POLICY],
  'check-access': ['use “Check access” under', POLICY],
  'request-access': ['use “Request access” under', '/access'],
  'add-second-factor': ['use “Add a passkey” under', '/account'],
  'verify-second-factor': ['try again, and confirm with your second factor'],
  'sign-in': ['sign in again'],
};

/** A piece of text, or the name of a view. */
export type Part = string | { readonly name: string; readonly path: string };

/** @param problem An error, an Explanation or a message. Without fields, each of its lines is shown as one sentence. */
export function listParts(problem: unknown): readonly Part[] {
  const explanation = readExplanation(problem) ?? findExplanation(problem);
  if (explanation === undefined) return [errorMessage(problem).replaceAll(/.+/g, (line) => toSentence(line))];
  const sentences = explanation.remedies.map(wordRemedy);
  if (explanation.cause !== '') sentences.unshift([toSentence(explanation.cause)]);
  return sentences.flatMap((parts, index) => (index === 0 ? parts : [' ', ...parts]));
}

/** Like `listParts`, for a place that cannot hold a link. */
export function toPlainText(problem: unknown): string {
  return listParts(problem)
    .map((part) => (typeof part === 'string' ? part : part.name))
    .join('');
}

function wordRemedy({ text, action, lead }: Remedy): readonly Part[] {
  if (!Object.hasOwn(CONTROLS, action)) return [toSentence(text)];
  const [words, path] = CONTROLS[action as RemedyAction];
  const start = capitalize(`${lead} ${words} `.trimStart());
  return path === undefined ? [`${start.trimEnd()}.`] : [start, { name: nameView(path), path }, '.'];
}

/** Names a view as the menu does, such as `Sites > Machines`. */
function nameView(path: string): string {
  const item = findMenuItem(path);
  if (item === undefined) return 'Your account';
  return Object.keys(item.views)[0] === path ? item.name : `${item.name} > ${item.views[path]}`;
}

/** A name such as `web.berlin` or `signInTtl` keeps its spelling. */
function capitalize(text: string): string {
  return text.replace(/^(?=run:|see:|[a-z']+(?:[,;]? |$))./, (letter) => letter.toUpperCase());
}

/** A full stop would be copied together with a command or an address. */
function toSentence(text: string): string {
  return capitalize(text) + (/(?:^|[.?!…:]|:\/\/\S+|xylem [^;)]*)$/.test(text) ? '' : '.');
}
