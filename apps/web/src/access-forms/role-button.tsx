import { useSignal } from '@preact/signals';
import type { SubjectOutline } from '@xylem/policy/review';
import { AccountForm } from '../account/form.tsx';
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

interface RoleProps {
  /** Such as `user:carol` or `group:ops`. */
  readonly subject: string;
  /** The policy entries that apply to the subject, also through groups. */
  readonly uses: readonly SubjectOutline[];
}

export function RoleButton({ subject, uses }: RoleProps) {
  const role = useSignal<string | undefined>(undefined);
  if (session.value?.isAdmin !== true) return null;
  const name = subject.replace(/^\w+:/, '');
  const close = (): void => void (role.value = undefined);
  const current = ['admin', 'auditor'].find((each) => uses.some((use) => use.role === each)) ?? 'none';
  const sources = uses
    .filter((use) => use.role === current)
    .map(formatSubjectOf)
    .filter((each) => each !== subject);
  const submit = async (): Promise<void> => {
    const edit = { role: { subject, role: role.value ?? current, force: false } };
    if (await reviewAndApply(edit, { title: `Change the role of ${name}?`, verb: 'Change role' })) close();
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
            {sources.length > 0 && (
              <p class="dim">
                {name} is an {current === 'admin' ? 'administrator' : current} through {sources.join(', ')}. To take
                that role away, remove {name} from the group, or change the group's role.
              </p>
            )}
          </AccountForm>
        </Dialog>
      )}
    </>
  );
}
