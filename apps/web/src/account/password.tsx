import { useSignal } from '@preact/signals';
import { replaceLogin, session } from '../session.ts';
import { Dialog } from '../ui/dialog.tsx';
import { changeAccount } from './api.ts';
import type { OwnAccount } from './api.ts';
import { AccountForm, CurrentPasswordField, NewPasswordFields, readNewPassword } from './form.tsx';

export function PasswordCard({ account }: { readonly account: OwnAccount }) {
  const { user, hasPassword, issuer } = account;
  const [isOpen, isChanged] = [useSignal(false), useSignal(false)];
  const title = hasPassword ? 'Change password' : 'Set a password';
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const password = readNewPassword(valueOf);
    const currentPassword = hasPassword ? valueOf('current') : undefined;
    const change = { action: 'set-password', password } as const;
    await replaceLogin(
      () => changeAccount(change, currentPassword),
      { user, password },
      'Your password has been changed.',
    );
    isOpen.value = false;
    isChanged.value = true;
  };
  return (
    <section class="card" aria-labelledby="password">
      <header>
        <h2 id="password">Password</h2>
        {issuer === '' && (
          <button type="button" class="end" onClick={() => (isOpen.value = true)}>
            {title}
          </button>
        )}
      </header>
      <p class="within" role="status">
        {isChanged.value
          ? 'Your password has been changed, and your logins on other devices are revoked.'
          : describePassword(account)}
      </p>
      {isOpen.value && (
        <Dialog title={title} onClose={() => (isOpen.value = false)}>
          <AccountForm verb="Save" onSubmit={submit}>
            {hasPassword && <CurrentPasswordField />}
            <NewPasswordFields user={user} />
          </AccountForm>
        </Dialog>
      )}
    </section>
  );
}

function describePassword({ hasPassword, issuer }: OwnAccount): string {
  if (issuer !== '') return `You sign in with single sign-on. Change your password at ${issuer}.`;
  return hasPassword
    ? 'Changing your password signs you out on your other devices and closes your open connections.'
    : `You have no password.${session.value?.hasOnlyApps === true ? '' : ' You need one to log in with the xylem client.'}`;
}
