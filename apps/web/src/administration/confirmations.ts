import type { admin } from '@xylem/wire/admin';
import type { Confirmation } from '../ui/confirm.tsx';
import { nameIdentity } from './identity-names.ts';

const ACCOUNT_LOCK =
  'Unix accounts that Xylem created for them are locked, and the processes of those accounts are ended. An offline machine does this when it reconnects. Files and shared accounts are kept.';

/**
 * Builds the confirmation dialog for revoking an identity.
 *
 * @param runningProxies Names of the root proxies that are currently responding.
 * @param self The signed-in user.
 */
export function revocationConfirmation(
  identity: string,
  runningProxies: readonly string[],
  self: string,
): Confirmation {
  const [kind, name = '', , agent = ''] = identity.split('/');
  const base = { title: `Revoke ${nameIdentity(identity)}?`, verb: 'Revoke' };
  if (kind === 'proxy') {
    const isOnly = runningProxies.every((other) => other === name);
    return {
      ...base,
      warning: isOnly
        ? 'This is the only root proxy. Nobody can reach any node or this web UI until the root proxy has joined again.'
        : undefined,
      consequences: [
        `Agents and clients stop trusting ${name}, and its connections are closed.`,
        'The root proxy built into xylem server rejoins automatically with a new key. Any other root proxy needs a new join token:',
      ],
      command: `xylem tokens add --role proxy --name ${name}`,
    };
  }
  if (kind === 'leaf') {
    return {
      ...base,
      consequences: [
        `The agent is disconnected, and its connections are closed. Nodes of ${name} that no other agent offers become unreachable.`,
        `To undo this, someone must run xylem join --name ${agent} on that machine, which can no longer be reached through this agent. Joining needs a new token:`,
      ],
      command: `xylem tokens add --site ${name} --name ${agent}`,
    };
  }
  return {
    ...base,
    warning: name === self ? 'This is your own identity. You will be signed out.' : undefined,
    consequences: [
      `All logins of ${name} are revoked and their open connections are closed. Their passkeys, the SSH keys that they added, any unused invitation link and their published ports are removed, including share links and keys.`,
      'They can sign in again. To prevent that, disable the user under Users.',
    ],
  };
}

export function userRemovalConfirmation(name: string, self: string): Confirmation {
  return {
    title: `Remove ${name}?`,
    verb: 'Remove',
    warning: name === self ? 'This is your own account. You will be signed out.' : undefined,
    consequences: [
      'Their logins are revoked and their open connections are closed. Their password, groups, SSH keys, passkeys and published ports are deleted. This cannot be undone.',
      ACCOUNT_LOCK,
      'Policy rules that name the user remain, and apply to any new user of that name.',
    ],
  };
}

export function userResetConfirmation(name: string): Confirmation {
  return {
    title: `Reset the credentials of ${name}?`,
    verb: 'Reset credentials',
    consequences: [
      'Their logins are revoked and their open connections are closed. Their password, second factors, passkeys and SSH keys are deleted.',
      'You get a single-use link with which they choose a new password or passkey.',
    ],
  };
}

export function factorResetConfirmation(name: string): Confirmation {
  return {
    title: `Reset the second factors of ${name}?`,
    verb: 'Reset second factors',
    consequences: [
      'Their authenticator app, recovery codes and passkeys are removed, and their logins are revoked.',
      'Anyone who knows their password can then set up a new factor, so verify the identity of the person who requested the reset.',
    ],
  };
}

/** Lists the effects of a change that the review of access does not show. */
export function listUserConsequences(
  { name, disabled, hasPassword }: Pick<admin.User, 'name' | 'disabled' | 'hasPassword'>,
  update: admin.UpdateUserRequest,
): readonly string[] {
  const consequences: string[] = [];
  const ended = 'Their logins are revoked and their open connections are closed.';
  if (update.disabled === true && !disabled)
    consequences.push(`${name} is disabled, and their published ports are removed. ${ended}`, ACCOUNT_LOCK);
  if (update.disabled === false && disabled) consequences.push(`${name} can sign in again.`);
  if (update.password !== '') {
    const text = 'Setting a password removes their passkeys and the SSH keys that they added.';
    consequences.push(hasPassword ? `${text} ${ended}` : text);
  }
  if (update.removeSshKeys.length > 0) consequences.push(`This change removes one or more of their SSH keys. ${ended}`);
  if (update.removeGroups.length > 0)
    consequences.push(
      `The policy rules for ${update.removeGroups.join(', ')} no longer apply to them, unless single sign-on or the policy also makes them a member.`,
    );
  return consequences;
}

export function policyChangeConfirmation(activeVersion: bigint, warnings: readonly string[]): Confirmation {
  return {
    title: 'Replace the active policy?',
    verb: warnings.length > 0 ? 'Replace anyway' : 'Replace',
    warning: warnings.length > 0 ? warnings.join('\n') : undefined,
    consequences: [
      'The new policy applies to all users immediately. Open connections that it denies may be closed.',
      ...(activeVersion > 0n
        ? [
            `Version ${activeVersion} stays in the history, where you can restore it, but not any keys that this change revokes.`,
          ]
        : []),
    ],
  };
}
