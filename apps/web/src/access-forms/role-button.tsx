import { useSignal } from '@preact/signals';
import type { SubjectOutline } from '@xylem/policy/review';
import { AccountForm } from '../account/form.tsx';
import { users } from '../administration/users.tsx';
import { policyOutline } from '../people/state.ts';
import { session } from '../session.ts';
import { Choice } from '../ui/choice.tsx';
import type { Option } from '../ui/choice.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { reviewAndApply } from './apply-edit.tsx';

const ROLES: readonly Option[] = [
  ['none', 'Member: no administration'],
  ['auditor', 'Auditor: reads everything'],
  ['admin', 'Administrator: changes everything'],
];

export function formatSubjectOf({ subject }: SubjectOutline): string {
  if (subject.kind === 'everyone') return 'everyone';
  return subject.kind === 'user' ? `user:${subject.user}` : `group:${subject.group}`;
}

/** @param subject Such as `user:carol` or `group:ops`. */
export function RoleButton({ subject }: { readonly subject: string }) {
  const role = useSignal<string | undefined>(undefined);
  if (session.value?.isAdmin !== true) return null;
  const name = subject.replace(/^\w+:/, '');
  const close = (): void => void (role.value = undefined);
  const own = policyOutline.value.value?.uses.filter((use) => formatSubjectOf(use) === subject) ?? [];
  const current = own.find((use) => use.role === 'admin' || use.role === 'auditor')?.role ?? 'none';
  const submit = async (): Promise<void> => {
    const edit = { role: { subject, role: role.value ?? current, force: false } };
    if (!(await reviewAndApply(edit, { title: `Change the role of ${name}?`, verb: 'Change role' }))) return;
    close();
    await users.refresh();
  };
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => (role.value = current)}>
        Change role
      </button>
      {role.value !== undefined && (
        <Dialog title={`Role of ${name}`} onClose={close}>
          <AccountForm verb="Review" onSubmit={submit}>
            <Choice label="Role" value={role.value} options={ROLES} onChoose={(chosen) => (role.value = chosen)} />
            {subject.startsWith('user:') && <p class="dim">The user also has the roles of their groups.</p>}
          </AccountForm>
        </Dialog>
      )}
    </>
  );
}
