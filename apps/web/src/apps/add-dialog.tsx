import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { Dialog } from '../ui/dialog.tsx';

export function assertStored({ change }: admin.PutAppResponse): void {
  if (change?.managedBy)
    throw new Error(
      `Files manage the policy (owner: ${change.managedBy}). Change its apps there, and run xylem apply.`,
    );
}

export function AddAppDialog({ onClose }: { readonly onClose: () => void }) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const [host, upstream] = [valueOf('host').trim(), valueOf('upstream').trim()];
    const allow = valueOf('allow')
      .split(',')
      .flatMap((subject) => subject.trim() || []);
    assertStored(
      await call(AdminService.putApp, { host, upstream, allow, disallow: [], options: [], isUpdate: false }),
    );
    onClose();
  };
  const plain = { autocomplete: 'off', autocapitalize: 'none', spellcheck: false } as const;
  return (
    <Dialog title="Add an app" onClose={onClose}>
      <AccountForm verb="Add" onSubmit={submit}>
        <p class="dim">
          First point the host name to {location.hostname} in DNS. Everyone whom the policy allows on the node and port
          can then open the app. To test its name and upstream, run <code>xylem apps show</code>.
        </p>
        <label>
          Host name
          <input name="host" placeholder="photos.example.com" required autofocus {...plain} />
        </label>
        <label>
          Node and port
          <input name="upstream" placeholder="photos.home:2283" required {...plain} />
        </label>
        <label>
          Also allow (optional)
          <input name="allow" placeholder="carol, group:family" {...plain} />
        </label>
      </AccountForm>
    </Dialog>
  );
}
