import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage, normalizeUserName, parseGroupList } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { RequestFailedError, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { State } from '../ui/state.tsx';
import { Field } from '../ui/field.tsx';
import { isAuditor, ManagedNotice, READ_ONLY_STYLE } from '../ui/managed.tsx';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';
import type { Query } from '../ui/query.tsx';
import { reword } from '../ui/reword.ts';
import { userChangeConfirmation, userRemovalConfirmation, userResetConfirmation } from './confirmations.ts';
import { issuedLink, parseLoginList } from './invite-dialog.tsx';

/** The unsaved contents of the user form. */
export interface UserDraft {
  readonly isNew: boolean;
  readonly name: string;
  /** Comma-separated group names, in the format of `parseGroupList`. */
  readonly groups: string;
  /** Comma-separated SSH login names. */
  readonly logins: string;
  /** SSH public keys, one per line. */
  readonly sshKeys: string;
  readonly isDisabled: boolean;
  /** Set if `xylem apply` manages the user. It does not manage credentials or lockout, so those remain editable. */
  readonly owner?: string | undefined;
}

interface DialogProps {
  readonly draft: Signal<UserDraft | undefined>;
  readonly users: Query<readonly admin.User[]>;
  readonly warnings: Signal<readonly string[]>;
}

export function UserDialog({ draft, users, warnings }: DialogProps) {
  const password = useSignal('');
  /** The login command for a newly added user. */
  const command = useSignal('');
  const close = (): void => void (draft.value = undefined);
  const known = draft.value;
  if (known === undefined) return null;
  const { isNew, name } = known;
  const self = session.value?.user ?? '';
  const save = async (): Promise<void> => {
    const request = requestOf(known, password.value);
    const before = isNew ? undefined : users.value.value?.find((user) => user.name === name);
    const confirmation = before && userChangeConfirmation(before, request, self);
    const change = { name, deactivate: request.disabled, groups: request.groups };
    if (confirmation !== undefined && !(await confirmChange(confirmation, change))) return;
    await users.change(async () => {
      const { root, pin, warnings: found } = await call(AdminService.putUser, { ...request, keepPublications: true });
      warnings.value = found;
      const word = request.name.includes("'") ? `"${request.name}"` : request.name;
      const how = password.value === '' ? '--oidc' : `--user ${word}`;
      command.value = `xylem login --root ${root || location.host} ${how}${pin && ` --pin ${pin}`}`;
    });
    if (!isNew) close();
  };
  const remove = async (): Promise<void> => {
    if (!(await confirmChange(userRemovalConfirmation(name, self), { name, deactivate: true, groups: [] }))) return;
    await users.change(async () => (warnings.value = (await call(AdminService.removeUser, { name })).warnings));
    close();
  };
  const reset = async (choice: ResetChoice): Promise<void> => {
    await users.change(() => issueResetLink(name, choice));
    close();
  };
  const report = (error: unknown): void => void (users.problem.value = errorMessage(error));
  if (isNew && command.value !== '')
    return <Added name={name} command={command.value} warnings={warnings.value} onClose={close} />;
  if (isAuditor()) return <UserDetails known={known} password={password} onClose={close} />;
  return (
    <Dialog title={isNew ? 'Add a user' : name} onClose={close}>
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          save().catch(report);
        }}
      >
        <Fields known={known} password={password} set={(change) => (draft.value = { ...known, ...change })} />
        {!isNew && name !== self && (
          <p>
            <ResetButton confirmation={userResetConfirmation(name)} name={name} users={users} act={reset} />
          </p>
        )}
        <SecondFactorReset name={name} users={users} />
        <p class="problem" role="alert">
          {reword(users.problem.value)}
        </p>
        <footer>
          {!isNew && known.owner === undefined && (
            <RemoveButton name={name} onClick={() => void remove().catch(report)} />
          )}
          <button type="submit" class="main">
            {isNew ? 'Add' : 'Save'}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}

function UserDetails({ onClose, ...fields }: Omit<FieldsProps, 'set'> & { readonly onClose: () => void }) {
  return (
    <Dialog title={fields.known.name} onClose={onClose}>
      <div class="fields">
        <Fields {...fields} set={() => undefined} />
      </div>
    </Dialog>
  );
}

function SecondFactorReset({ name, users }: { readonly name: string } & Pick<DialogProps, 'users'>) {
  const details = users.value.value?.find((user) => user.name === name)?.details;
  if (details === undefined || (!details.hasTotp && details.passkeys === 0)) return null;
  const confirmation = {
    title: `Reset the second factors of ${name}?`,
    verb: 'Reset second factors',
    consequences: [
      'Their authenticator app, recovery codes and passkeys are removed, and their logins are revoked.',
      'Anyone who knows their password can then set up a new factor, so verify the identity of the person who requested the reset.',
    ],
  };
  const reset = (choice: ResetChoice): Promise<void> =>
    users.change(() => call(AdminService.resetUserMfa, { name, ...choice }));
  return (
    <p>
      <ResetButton confirmation={confirmation} name={name} users={users} act={reset} />
    </p>
  );
}

/** The request fields that the administrator chooses in the confirmation dialog of a reset. */
type ResetChoice = Pick<admin.ResetUserRequest, 'keepPublications'>;

interface ResetButtonProps extends Pick<DialogProps, 'users'> {
  readonly confirmation: Confirmation;
  readonly name: string;
  readonly act: (choice: ResetChoice) => Promise<void>;
}

function ResetButton({ confirmation, name, users, act }: ResetButtonProps) {
  const press = async (): Promise<void> => {
    const groups = users.value.value?.find((user) => user.name === name)?.groups ?? [];
    const choice: ResetChoice = {};
    if (await confirmChange(confirmation, { name, deactivate: false, groups }, choice)) await act(choice);
  };
  const onClick = (): void => void press().catch((error: unknown) => (users.problem.value = errorMessage(error)));
  const { verb } = confirmation;
  return (
    <button type="button" aria-haspopup="dialog" aria-label={`${verb}: ${name}`} onClick={onClick}>
      {verb}
    </button>
  );
}

function RemoveButton({ name, onClick }: { readonly name: string; readonly onClick: () => void }) {
  return (
    <button type="button" class="quiet" aria-haspopup="dialog" aria-label={`Remove: ${name}`} onClick={onClick}>
      Remove
    </button>
  );
}

async function issueResetLink(name: string, choice: ResetChoice): Promise<void> {
  const { link } = await call(AdminService.resetUser, { name, ttlSeconds: 0, ...choice });
  issuedLink.value = link && { ...link, user: name };
}

/**
 * Asks the administrator to confirm a change to a user. The dialog also lists the publications that would be removed,
 * and warns if no administrator would remain.
 */
export async function confirmChange(
  confirmation: Confirmation,
  change: admin.CheckUserChangeRequest,
  reset?: ResetChoice,
): Promise<boolean> {
  const { warnings, publications } = await call(AdminService.checkUserChange, change).catch((error: unknown) => {
    // The change itself will fail too, and report the error.
    if (error instanceof RequestFailedError) return { warnings: [], publications: [] };
    throw error;
  });
  const warning = [...warnings.map(reword), confirmation.warning ?? ''].join(' ').trim();
  const details = (change.deactivate || reset !== undefined) && publications.length > 0 && (
    <>
      <p>These publications are removed: {publications.join('; ')}.</p>
      {reset !== undefined && (
        <label class="tick">
          <input type="checkbox" onChange={({ currentTarget }) => (reset.keepPublications = currentTarget.checked)} />
          Keep them instead, because no credential was stolen
        </label>
      )}
    </>
  );
  return askToConfirm({ details, ...confirmation, warning: warning === '' ? undefined : warning });
}

interface FieldsProps {
  readonly known: UserDraft;
  readonly password: Signal<string>;
  readonly set: (change: Partial<UserDraft>) => void;
}

function Fields({ known: { isNew, name, groups, logins, sshKeys, isDisabled, owner }, password, set }: FieldsProps) {
  const readOnly = owner !== undefined || isAuditor();
  const hint = (placeholder: string) =>
    readOnly ? { readOnly, placeholder: 'None', style: READ_ONLY_STYLE } : { placeholder };
  return (
    <>
      {owner !== undefined && (
        <ManagedNotice owner={owner}>To change the groups, logins or keys, or to remove the user,</ManagedNotice>
      )}
      {isNew && <Field label="Name" value={name} onType={(typed) => set({ name: typed.trim() })} required autofocus />}
      <Field
        label="Groups"
        value={groups}
        onType={(typed) => set({ groups: typed })}
        {...hint('e.g. ops, Domain Users, "CN=Ops,OU=G"')}
      />
      <Field
        label="SSH logins"
        value={logins}
        onType={(typed) => set({ logins: typed })}
        {...hint('e.g. deploy, ubuntu')}
      />
      {!isAuditor() && (
        <Field
          label={isNew ? 'Password' : 'New password'}
          type="password"
          value={password.value}
          onType={(typed) => (password.value = typed)}
          placeholder={isNew ? 'Leave empty for single sign-on only' : 'Leave empty to keep the current password'}
          autocomplete="new-password"
        />
      )}
      <label>
        SSH public keys, one per line
        <textarea
          rows={3}
          value={sshKeys}
          onInput={({ currentTarget }) => set({ sshKeys: currentTarget.value })}
          {...hint('ssh-ed25519 AAAA…')}
          spellcheck={false}
        />
      </label>
      {!isNew && (
        <label class="tick">
          <input
            type="checkbox"
            checked={isDisabled}
            disabled={isAuditor()}
            onChange={({ currentTarget }) => set({ isDisabled: currentTarget.checked })}
          />
          Locked out: closes the user's connections immediately
        </label>
      )}
    </>
  );
}

function requestOf(
  { isNew, name, groups, logins, sshKeys, isDisabled, owner }: UserDraft,
  password: string,
): admin.PutUserRequest {
  return {
    name: normalizeUserName(name) ?? name,
    groups: parseGroupList(groups),
    password,
    disabled: isDisabled,
    replace: !isNew,
    keepGroups: owner !== undefined,
    ...(owner === undefined && {
      logins: { names: parseLoginList(logins) },
      sshKeys: { lines: partsOf(sshKeys, /\n/) },
    }),
  };
}

interface AddedProps {
  readonly name: string;
  readonly command: string;
  readonly warnings: readonly string[];
  readonly onClose: () => void;
}

function Added({ name, command, warnings, onClose }: AddedProps) {
  return (
    <Dialog title={`User ${name} added`} onClose={onClose}>
      <p class="dim">The user can now sign in to the web UI. For the CLI, send them this command:</p>
      <Copyable label="the command" text={command} />
      {warnings.map((warning) => (
        <State key={warning} mood="partly">
          {reword(warning)}
        </State>
      ))}
    </Dialog>
  );
}

function partsOf(text: string, between: RegExp): string[] {
  return text
    .split(between)
    .map((part) => part.trim())
    .filter((part) => part !== '');
}
