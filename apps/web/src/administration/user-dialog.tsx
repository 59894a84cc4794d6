import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AdminService } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Tick } from '../ui/choice.tsx';
import type { Confirmation } from '../ui/confirm.tsx';
import { Field } from '../ui/field.tsx';
import { isAuditor, ManagedNotice, READ_ONLY_STYLE } from '../ui/managed.tsx';
import { Problem } from '../ui/problem.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { factorResetConfirmation, userRemovalConfirmation, userResetConfirmation } from './confirmations.ts';
import { showLink, showOutcome } from './user-outcome.tsx';
import { buildUserUpdate, subtract, toUserForm } from './user-form.ts';
import type { UserForm } from './user-form.ts';
import type { ListedUser } from './user-list.ts';
import { confirmUserUpdate, confirmWithdrawal, readAgain } from './user-review.tsx';
import type { ResetChoice } from './user-review.tsx';

interface EditProps {
  /** The user as the screen showed them when the dialog opened. */
  readonly user: ListedUser;
  readonly onDone: () => void;
}

export function editUser(user: ListedUser): void {
  void showDialog<void>(user.name, (done) => <EditForm user={user} onDone={done} />);
}

function EditForm({ user, onDone }: EditProps) {
  const form = useSignal(toUserForm(user));
  const save = async (): Promise<void> => {
    const typed = form.value;
    const current = await readAgain(user);
    const update = buildUserUpdate(user, typed, current);
    if (!(await confirmUserUpdate(current, update, { title: `Change ${user.name}?`, verb: 'Change' }))) return;
    const {
      logins = [],
      warnings = [],
      explainedWarnings,
    } = (await call(AdminService.updateUser, update)).user?.details ?? {};
    onDone();
    const news = subtract(warnings, current.details?.warnings ?? []).map(
      (warning) => explainedWarnings?.explanations[warnings.indexOf(warning)] ?? warning,
    );
    if ((update.firstLogin ?? logins[0]) !== logins[0])
      news.push(`The default SSH login is ${logins[0]}. Save the order again when every registry is upgraded.`);
    if (news.length > 0) showOutcome(`User ${user.name} changed`, news);
  };
  const setsPassword = (user.hasPassword || user.issuer === '') && !isAuditor();
  const fields = (
    <>
      {user.owner !== undefined && (
        <ManagedNotice owner={user.owner}>To change the groups, logins or keys, or to remove the user,</ManagedNotice>
      )}
      <ListFields form={form} readOnly={user.owner !== undefined || isAuditor()} />
      {setsPassword && <PasswordField form={form} label="New password" ifEmpty="to keep the current password" />}
      <Tick
        label="Disabled: cannot sign in or connect"
        value={form.value.disabled}
        disabled={isAuditor()}
        onTick={(disabled) => (form.value = { ...form.value, disabled })}
      />
    </>
  );
  if (isAuditor()) return <div class="fields">{fields}</div>;
  return (
    <AccountForm verb="Save" onSubmit={save}>
      {fields}
      <Withdrawals user={user} onDone={onDone} />
    </AccountForm>
  );
}

/** The buttons that reset or remove the user. */
function Withdrawals({ user, onDone }: EditProps) {
  const { name, details, owner } = user;
  const self = session.value?.user ?? '';
  const { run, error } = useAction();
  const button = (confirmation: Confirmation, act: (choice: ResetChoice) => Promise<unknown>, isReset = true) => {
    const press = async (): Promise<void> => {
      const choice: ResetChoice = {};
      if (!(await confirmWithdrawal(user, confirmation, isReset ? choice : undefined))) return;
      await act(choice);
      onDone();
    };
    const { verb } = confirmation;
    return (
      <button type="button" aria-haspopup="dialog" aria-label={`${verb}: ${name}`} onClick={() => run(press)}>
        {verb}
      </button>
    );
  };
  const reset = async (choice: ResetChoice): Promise<void> =>
    showLink(name, (await call(AdminService.resetUser, { name, ttlSeconds: 0, ...choice })).link);
  return (
    <>
      <div class="users-toolbar">
        {name !== self && button(userResetConfirmation(name), reset)}
        {(details?.hasTotp === true || (details?.passkeys ?? 0) > 0) &&
          button(factorResetConfirmation(name), (choice) => call(AdminService.resetUserMfa, { name, ...choice }))}
        {owner === undefined &&
          button(userRemovalConfirmation(name, self), () => call(AdminService.removeUser, { name }), false)}
      </div>
      <Problem of={error} />
    </>
  );
}

interface FieldsProps {
  readonly form: Signal<UserForm>;
}

export function ListFields({
  form,
  readOnly = false,
  hasKeys = true,
}: FieldsProps & { readonly readOnly?: boolean; readonly hasKeys?: boolean }) {
  const set = (change: Partial<UserForm>): void => void (form.value = { ...form.value, ...change });
  const hint = (placeholder: string) =>
    readOnly ? { readOnly, placeholder: 'None', style: READ_ONLY_STYLE } : { placeholder };
  return (
    <>
      <Field
        label="Groups"
        value={form.value.groups}
        onType={(groups) => set({ groups })}
        {...hint('e.g. ops, Domain Users, "CN=Ops,OU=G"')}
      />
      <Field
        label="SSH logins"
        value={form.value.logins}
        onType={(logins) => set({ logins })}
        {...hint('e.g. deploy, ubuntu')}
      />
      {hasKeys && (
        <label>
          SSH public keys, one per line
          <textarea
            rows={3}
            value={form.value.sshKeys}
            onInput={({ currentTarget }) => set({ sshKeys: currentTarget.value })}
            {...hint('ssh-ed25519 AAAA…')}
            spellcheck={false}
          />
        </label>
      )}
    </>
  );
}

export function PasswordField({ form, label, ifEmpty }: FieldsProps & Record<'label' | 'ifEmpty', string>) {
  return (
    <Field
      label={label}
      type="password"
      value={form.value.password}
      onType={(password) => (form.value = { ...form.value, password })}
      placeholder={`Leave empty ${ifEmpty}`}
      autocomplete="new-password"
    />
  );
}
