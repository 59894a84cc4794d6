import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';

export function assertStored({ change }: admin.PutAppResponse): void {
  if (change?.managedBy)
    throw new Error(
      `The policy is managed in files (owner: ${change.managedBy}). Edit the apps in those files, and run xylem apply.`,
    );
}

export function AddAppDialog({ onClose }: { readonly onClose: () => void }) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const [host, upstream] = [valueOf('host').trim(), valueOf('upstream').trim()];
    const openTo = valueOf('openTo')
      .split(',')
      .flatMap((subject) => subject.trim() || []);
    assertStored(
      await call(AdminService.putApp, {
        host,
        upstream,
        openTo,
        allow: [],
        disallow: [],
        options: [],
        isUpdate: false,
      }),
    );
    onClose();
  };
  return (
    <Dialog title="Add an app" onClose={onClose}>
      <AccountForm verb="Add" onSubmit={submit}>
        <p class="dim">
          First point the host name to {location.hostname} in DNS. Users and groups under “Open to” get only this app.
          Everyone whom the policy allows on the node and port can open it too. To test its name and upstream, run{' '}
          <code>xylem apps show</code>.
        </p>
        <Field label="Host name" name="host" placeholder="e.g. photos.example.com" required autofocus />
        <Field label="Node and port" name="upstream" placeholder="e.g. photos.home:2283" required />
        <Field label="Open to (optional)" name="openTo" placeholder="e.g. carol, group:family" />
      </AccountForm>
    </Dialog>
  );
}
