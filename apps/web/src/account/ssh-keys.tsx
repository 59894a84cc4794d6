import { useSignal } from '@preact/signals';
import { signOut } from '../session.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import type { OwnAccount } from './api.ts';
import { AccountForm, changeCredential } from './form.tsx';

const REMOVAL =
  'All of your logins are revoked and your open connections are closed, because they may have used this key.';

export function SshKeysCard({ account: { sshKeys } }: { readonly account: OwnAccount }) {
  const isOpen = useSignal(false);
  const add = async (valueOf: (name: string) => string): Promise<void> => {
    const key = valueOf('key');
    if (/PRIVATE KEY|^PuTTY-User-Key-File/m.test(key))
      throw new Error('This is a private key. Paste the contents of the file that ends in .pub instead.');
    await changeCredential({ action: 'add-ssh-key', key });
    isOpen.value = false;
  };
  return (
    <section class="card" aria-labelledby="ssh-keys">
      <header>
        <h2 id="ssh-keys">SSH keys</h2>
        <button type="button" class="end" onClick={() => (isOpen.value = true)}>
          Add an SSH key
        </button>
      </header>
      {sshKeys.length === 0 && (
        <p class="within">Add a public key to connect with a standard SSH client, without the xylem client.</p>
      )}
      <ul class="rows">
        {sshKeys.map(({ fingerprint, type, comment }) => (
          <li key={fingerprint}>
            <b>{comment || type}</b>
            <span class="ports fingerprint">{fingerprint}</span>
            <ConfirmButton
              confirmation={{ title: `Remove the key ${comment || type}?`, verb: 'Remove', consequences: [REMOVAL] }}
              name={comment || fingerprint}
              act={() => changeCredential({ action: 'remove-ssh-key', fingerprint }).then(signOut)}
            />
          </li>
        ))}
      </ul>
      {isOpen.value && (
        <Dialog title="Add an SSH key" onClose={() => (isOpen.value = false)}>
          <AccountForm verb="Add" onSubmit={add}>
            <label>
              Public key
              <textarea name="key" rows={4} placeholder="ssh-ed25519 AAAA…" spellcheck={false} required autofocus />
            </label>
          </AccountForm>
        </Dialog>
      )}
    </section>
  );
}
