/** Servers word their messages for a terminal. This module rewords them for the web UI. */
import { findMenuItem, MACHINES_PATH } from '../menu.ts';

/** Names a view as the menu does, such as `Sites > Machines`. */
function nameView(path: string): string {
  const { name = '', views = {} } = findMenuItem(path) ?? {};
  return Object.keys(views)[0] === path ? name : `${name} > ${views[path]}`;
}

const [SITES, MACHINES, USERS] = ['/', MACHINES_PATH, '/administration/users'].map(nameView);
const [APPS, POLICY] = ['/apps', '/administration/policy'].map(nameView);

/** The views that show what a command lists. */
const VIEWS = new Map([
  ['ls', SITES],
  ['machines ls --all-labels', SITES],
  ['machines ls', MACHINES],
  ['users ls', USERS],
  ['apps ls', APPS],
  ['apps show', APPS],
  ['policy ls', POLICY],
  ['access ls', nameView('/access')],
  ['top', nameView('/connections')],
  ['publish ls', nameView('/published')],
  ['tokens ls', nameView('/administration/tokens')],
]);

/** The buttons that do what a command does. A button that only builds a command is not listed. */
const BUTTONS = new Map([
  ['tokens add', `“Add a site” or “Add a machine” under ${SITES}`],
  ['machines approve', `“Approve” or “Replace” under ${MACHINES}`],
  ['machines rm', '“Remove machine” on the machine’s page'],
  ['machines label', '“Edit labels” on the machine’s page'],
  ['identities revoke', `“Revoke” under ${nameView('/administration/certificates')}`],
  ['users invite', `“Invite a user” under ${USERS}`],
  ['users enable', '“Edit user” on the user’s page'],
  ['users reset', '“Edit user” > “Reset credentials” on the user’s page'],
  ['mfa add', '“Add a passkey” under Your account'],
  ['apps set', `“Edit” under ${APPS}`],
  ['apps share', `“Share” under ${APPS}`],
  ['apps unshare', `“Share” > “Revoke” under ${APPS}`],
  ['apps rm', `“Remove” under ${APPS}`],
  ['policy set', `the editor under ${POLICY}`],
  ['policy check', `“Check access” under ${POLICY}`],
  ['access request', `“Request access” under ${nameView('/access')}`],
  ['access extend', `“Extend” under ${nameView('/access')}`],
]);

/** Flags for which the web UI has no counterpart. */
const CLI_ONLY = / --(?:uses|role|json|requestable|cors)/;
const NAMES = [...VIEWS.keys(), ...BUTTONS.keys()].join('|');
/** A command after a colon extends to the end of its clause. In running text, it has only flags and placeholders. */
const COMMAND = new RegExp(
  `(?:\\b(run|see|with))?(?:: xylem (${NAMES})(?![\\w-])[^)]*| "xylem (${NAMES}) [^"]*"| xylem (${NAMES})(?![\\w-])(?: --[\\w-]+| [A-Z]+\\b)*)`,
  'g',
);

/** The phrases that replacing a command would not fix. */
const PHRASES: readonly (readonly [RegExp, string])[] = [
  [/^run: xylem login$/, 'sign in again'],
  [/^run: xylem mfa verify$/, 'try again, and confirm with your second factor'],
  [/, or run: xylem mfa add$/, ''],
  [/edit the output of xylem policy get, and /, ''],
  [/^OFFLINE\b/, 'offline'],
  [/^NEVER CONNECTED\b/, 'never connected'],
];

/** A run of text up to a semicolon that is outside quotes and parentheses. */
const CLAUSE = /(?:"[^"]*"|\([^()]*\)|[^;]|;(?! ))+/g;
/** A name, a key or a command keeps its spelling at the start of a sentence. */
const FIRST_WORD = /^(?!xylem |etcd |sudo )(?=run:|see:|[a-z']+(?:,? |$))[a-z]/;
/** A full stop would be taken for a part of a command or an address. */
const ENDS_IN_CODE = /(?:: (?:sudo )?xylem [^);]*|:\/\/\S+)(?<!\.)$/;

/**
 * Turns each line of the form `cause; remedy` into sentences, and names a button or view instead of a command where
 * there is one. Other commands are kept.
 */
export function reword(message: string): string {
  return message.replaceAll(/.+/g, (line) => {
    const clauses = (line.match(CLAUSE) ?? []).map((clause) => replaceCommands(clause.trim())).filter(Boolean);
    return clauses.reduce((text, clause) => {
      return ENDS_IN_CODE.test(text)
        ? `${text}; ${punctuate(clause)}`
        : `${text} ${punctuate(capitalize(clause))}`.trim();
    }, '');
  });
}

function replaceCommands(clause: string): string {
  const plain = PHRASES.reduce((text, [phrase, replacement]) => text.replace(phrase, replacement), clause);
  return plain.replaceAll(COMMAND, (command, lead: string | undefined, ...names: (string | undefined)[]) => {
    if (CLI_ONLY.test(command) || (lead === undefined && !command.startsWith(':'))) return command;
    const name = names[0] ?? names[1] ?? names[2] ?? '';
    const view = VIEWS.get(name);
    if (lead === 'with') return view === undefined ? `with ${BUTTONS.get(name)}` : `under ${view}`;
    const separator = /(?:^|\()(?:if|to) /.test(plain) ? ', ' : ': ';
    return `${lead === undefined ? separator : ''}${view === undefined ? `use ${BUTTONS.get(name)}` : `see ${view}`}`;
  });
}

function capitalize(clause: string): string {
  return clause.replace(FIRST_WORD, (letter) => letter.toUpperCase());
}

function punctuate(clause: string): string {
  return /[.?!…:]$/.test(clause) || ENDS_IN_CODE.test(clause) ? clause : `${clause}.`;
}
