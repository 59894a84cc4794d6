/** The dialogs that add and invite a user. */
import { useSignal } from '@preact/signals';
import { normalizeUserName } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { Field } from '../ui/field.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { ListFields, PasswordField } from './user-dialog.tsx';
import { createUpdate, readLists, toUserForm } from './user-form.ts';
import type { UserForm } from './user-form.ts';
import { showLink, showOutcome } from './user-outcome.tsx';
import { confirmUserUpdate, findUser } from './user-review.tsx';

export function createUser(isInvited: boolean): void {
  const title = isInvited ? 'Invite a user' : 'Add a user';
  void showDialog<void>(title, (done) => <NewUserForm isInvited={isInvited} onDone={done} />);
}

function NewUserForm({ isInvited, onDone }: { readonly isInvited: boolean; readonly onDone: () => void }) {
  const form = useSignal(toUserForm());
  const submit = async (): Promise<void> => {
    const typed = form.value.name.trim();
    if (await (isInvited ? invite : add)({ ...form.value, name: normalizeUserName(typed) ?? typed })) onDone();
  };
  const setName = (name: string): void => void (form.value = { ...form.value, name });
  return (
    <AccountForm verb={isInvited ? 'Create link' : 'Add'} onSubmit={submit}>
      <Field label="Name" value={form.value.name} onType={setName} required autofocus />
      <ListFields form={form} hasKeys={!isInvited} />
      {!isInvited && <PasswordField form={form} label="Password" ifEmpty="for single sign-on only" />}
    </AccountForm>
  );
}

async function add(form: UserForm): Promise<boolean> {
  const [{ name, password }, { groups, logins, sshKeys }] = [form, readLists(form)];
  const update = createUpdate(name, { addGroups: groups, addLogins: logins });
  const existing = await findUser(name);
  if (!(await confirmUserUpdate(existing, update, { title: `Add ${name}?`, verb: 'Add user' }))) return false;
  const lists = { groups, keepGroups: false, logins: { names: logins }, sshKeys: { lines: sshKeys } };
  const request = { name, password, ...lists, disabled: false, replace: false };
  const { root, pin, warnings, explainedWarnings } = await call(AdminService.putUser, request);
  const how = password === '' ? '--oidc' : `--user ${name.includes("'") ? `"${name}"` : name}`;
  showOutcome(`User ${name} added`, explainedWarnings?.explanations ?? warnings, {
    note: 'The user can now sign in to the web UI. For the CLI, send them this command:',
    label: 'the command',
    text: `xylem login --root ${root || location.host} ${how}${pin && ` --pin ${pin}`}`,
  });
  return true;
}

async function invite(form: UserForm): Promise<boolean> {
  const [{ name }, { groups, logins }] = [form, readLists(form)];
  // The new link replaces an unused one, and inherits the lists that are left empty.
  const earlier = await findUser(name);
  const update = createUpdate(name, {
    addGroups: groups.length > 0 ? groups : (earlier?.groups ?? []),
    addLogins: logins.length > 0 ? logins : (earlier?.details?.logins ?? []),
  });
  const notes = earlier?.details?.linkExpiresAtMs ? [`This replaces the unused invitation of ${name}.`] : [];
  const existing = notes.length === 0 ? earlier : undefined;
  if (!(await confirmUserUpdate(existing, update, { title: `Invite ${name}?`, verb: 'Invite' }, notes))) return false;
  if ((await findUser(name))?.details?.linkExpiresAtMs !== earlier?.details?.linkExpiresAtMs)
    throw new Error(`Someone else has just added or changed ${name}, so no link was created. Try again.`);
  showLink(name, (await call(AdminService.inviteUser, { name, groups, logins, ttlSeconds: 0 })).link);
  return true;
}
