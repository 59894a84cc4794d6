/** The dialogs that follow a change to a user. They outlive the page, because a link is shown only once. */
import type { admin } from '@xylem/wire/admin';
import { Copyable } from '../ui/copy.tsx';
import { Explanation } from '../ui/problem.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';

/** Something to copy and send to the user. */
interface Handover {
  readonly note: string;
  readonly label: string;
  readonly text: string;
}

export function showOutcome(title: string, warnings: readonly unknown[], handover?: Handover): void {
  const content = (
    <>
      {handover && <p class="dim">{handover.note}</p>}
      {handover && <Copyable label={handover.label} text={handover.text} />}
      {warnings.map((warning, index) => (
        <State key={index} mood="partly">
          <Explanation of={warning} />
        </State>
      ))}
    </>
  );
  void showDialog(title, () => content, { outlivesPage: true });
}

export function showLink(user: string, link: admin.InvitationLink | undefined): void {
  if (link === undefined) return;
  showOutcome(`Send this link to ${user}`, link.warnings, {
    note: `It lets them choose a password or passkey. It works once, expires on ${formatDateTime(Number(link.expiresAtMs))}, and is not shown again.`,
    label: 'the link',
    text: `${location.origin}${link.path}`,
  });
}
