/** Causes and remedies as data. A terminal gets one line that is derived from them, and the web UI names its buttons. */
import { isRecord } from './json.ts';

/** The actions that both the CLI and the web UI offer, each with its command. Those named `see-` only show something. */
export const REMEDY_COMMANDS = {
  'see-nodes': 'xylem ls',
  'see-machines': 'xylem machines ls',
  'see-labels': 'xylem machines ls --all-labels',
  'see-users': 'xylem users ls',
  'see-apps': 'xylem apps ls',
  'see-app': 'xylem apps show',
  'see-policy': 'xylem policy ls',
  'see-requests': 'xylem access ls',
  'see-connections': 'xylem top',
  'see-publications': 'xylem publish ls',
  'see-tokens': 'xylem tokens ls',
  'see-certificates': 'xylem identities ls',
  'add-machine': 'xylem tokens add',
  'approve-machine': 'xylem machines approve',
  'label-machine': 'xylem machines label',
  'remove-machine': 'xylem machines rm',
  'revoke-certificate': 'xylem identities revoke',
  'invite-user': 'xylem users invite',
  'enable-user': 'xylem users enable',
  'reset-user': 'xylem users reset',
  'edit-app': 'xylem apps set',
  'share-app': 'xylem apps share',
  'unshare-app': 'xylem apps unshare',
  'remove-app': 'xylem apps rm',
  'add-openid-client': 'xylem apps openid add',
  'edit-openid-client': 'xylem apps openid set',
  'replace-openid-secret': 'xylem apps openid set',
  'edit-policy': 'xylem policy set',
  'check-access': 'xylem policy check',
  'request-access': 'xylem access request',
  'add-second-factor': 'xylem mfa add',
  'verify-second-factor': 'xylem mfa verify',
  'sign-in': 'xylem login',
} as const;

export type RemedyAction = keyof typeof REMEDY_COMMANDS;

/** One thing that a person can do about a problem. See `Remedy` in access.proto for the fields. */
export interface Remedy {
  readonly text: string;
  /** A RemedyAction, an action of a later release, or an empty string. */
  readonly action: string;
  readonly command: string;
  readonly lead: string;
}

export interface Explanation {
  readonly cause: string;
  readonly remedies: Remedy[];
}

/**
 * Returns the remedy that takes an action.
 *
 * @param args The arguments of the action's command.
 * @param lead The words before "run" or "see", such as `to change it,`.
 * @param text The wording for a terminal, if it is not `LEAD run: COMMAND` or `LEAD see: COMMAND`.
 */
export function suggest(action: RemedyAction, args = '', lead = '', text?: string): Remedy {
  const command = `${REMEDY_COMMANDS[action]} ${args}`.trim();
  const verb = action.startsWith('see-') ? 'see' : 'run';
  return { text: text ?? `${lead} ${verb}: ${command}`.trim(), action, command, lead };
}

/** A remedy that is a string has no action. An empty one is left out. */
export function explain(cause: string, ...remedies: readonly (Remedy | string)[]): Explanation {
  const all = remedies.map((each) =>
    typeof each === 'string' ? { text: each, action: '', command: '', lead: '' } : each,
  );
  return { cause, remedies: all.filter(({ text }) => text !== '') };
}

/** Returns the line for a terminal: `cause; remedy`. */
export function formatExplanation({ cause, remedies }: Explanation): string {
  return [cause, ...remedies.map(({ text }) => text)].filter((part) => part !== '').join('; ');
}

/** Returns the value if it is an explanation, such as a field of parsed JSON. */
export function readExplanation(value: unknown): Explanation | undefined {
  const { cause, remedies } = isRecord(value) ? value : {};
  const isValid = typeof cause === 'string' && Array.isArray(remedies) && remedies.every(isRemedy);
  return isValid ? { cause, remedies } : undefined;
}

/** Returns the explanation that an error or a response carries. */
export function findExplanation(carrier: unknown): Explanation | undefined {
  return readExplanation(Reflect.get(Object(carrier), 'explanation'));
}

function isRemedy(value: unknown): value is Remedy {
  return isRecord(value) && ['text', 'action', 'command', 'lead'].every((key) => typeof value[key] === 'string');
}
