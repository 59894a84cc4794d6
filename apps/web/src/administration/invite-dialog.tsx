import { signal } from '@preact/signals';
import { parseGroupList } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { reword } from '../ui/reword.ts';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';

/** The invitation or reset link that was just created, which IssuedLinkDialog shows. */
export const issuedLink = signal<(admin.InvitationLink & { readonly user: string }) | undefined>(undefined);

export function parseLoginList(text: string): string[] {
  return text.split(',').flatMap((login) => login.trim() || []);
}

export function InviteDialog({ onClose }: { readonly onClose: () => void }) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const name = valueOf('user').trim();
    const [groups, logins] = [parseGroupList(valueOf('groups')), parseLoginList(valueOf('logins'))];
    const { link } = await call(AdminService.inviteUser, { name, groups, logins, ttlSeconds: 0 });
    issuedLink.value = link && { ...link, user: name };
    onClose();
  };
  return (
    <Dialog title="Invite a user" onClose={onClose}>
      <AccountForm verb="Create link" onSubmit={submit}>
        <Field label="Name" name="user" required autofocus />
        <Field label="Groups" name="groups" placeholder="e.g. team" />
        <Field label="SSH logins" name="logins" placeholder="e.g. deploy, ubuntu" />
      </AccountForm>
    </Dialog>
  );
}

export function IssuedLinkDialog() {
  if (issuedLink.value === undefined) return null;
  const { user, path, expiresAtMs, warnings } = issuedLink.value;
  return (
    <Dialog title={`Send this link to ${user}`} onClose={() => (issuedLink.value = undefined)}>
      <p class="dim">
        It lets them choose a password or passkey. It works once, expires on {formatDateTime(Number(expiresAtMs))}, and
        is not shown again.
      </p>
      <Copyable label="the link" text={`${location.origin}${path}`} />
      {warnings.map((warning) => (
        <State key={warning} mood="partly">
          {reword(warning)}
        </State>
      ))}
    </Dialog>
  );
}
