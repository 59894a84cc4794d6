import type { ComponentChildren } from 'preact';
import { RequestFailedError } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Field } from '../ui/field.tsx';
import { Problem } from '../ui/problem.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { changeAccount } from './api.ts';
import type { OwnAccount } from './api.ts';

interface AccountFormProps {
  readonly verb: string;
  /**
   * Handles a submission. `valueOf` returns the value of a named input. If `onSubmit` rejects, the form shows the
   * error.
   */
  readonly onSubmit: (valueOf: (name: string) => string) => Promise<unknown>;
  readonly children?: ComponentChildren;
}

export function AccountForm({ verb, onSubmit, children }: AccountFormProps) {
  const { isBusy, error, run } = useAction();
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    run(() => onSubmit((name) => form.querySelector<HTMLInputElement>(`[name=${name}]`)?.value ?? ''));
  };
  return (
    <form class="fields" onSubmit={submit}>
      {children}
      <Problem of={error} isInForm />
      <footer>
        <button type="submit" class="main" aria-disabled={isBusy}>
          {verb}
        </button>
      </footer>
    </form>
  );
}

export function CurrentPasswordField({ label = 'Current password' }) {
  return <Field label={label} name="current" type="password" autocomplete="current-password" required autofocus />;
}

/** Inputs for a new password. A hidden user name field lets password managers save the password to the right entry. */
export function NewPasswordFields({ user }: { readonly user: string }) {
  return (
    <>
      <input autocomplete="username" value={user} readOnly hidden />
      <Field
        label="New password"
        name="new"
        type="password"
        autocomplete="new-password"
        placeholder="At least 8 characters"
        required
      />
      <Field label="Repeat the password" name="repeated" type="password" autocomplete="new-password" required />
    </>
  );
}

/** Returns the password from NewPasswordFields. Throws if the two inputs differ. */
export function readNewPassword(valueOf: (name: string) => string): string {
  if (valueOf('new') !== valueOf('repeated')) throw new Error('The passwords do not match.');
  return valueOf('new');
}

/** Changes a credential. If the login is not recent enough, prompts for the current password and retries. */
export async function changeCredential(change: object): Promise<OwnAccount> {
  try {
    return await changeAccount(change);
  } catch (error) {
    if (!(error instanceof RequestFailedError && error.code === 'password-required')) throw error;
    return retryWithPassword(change);
  }
}

async function retryWithPassword(change: object): Promise<OwnAccount> {
  const account = await showDialog<OwnAccount>('Confirm your password', (done) => (
    <AccountForm verb="Confirm" onSubmit={async (valueOf) => done(await changeAccount(change, valueOf('current')))}>
      <CurrentPasswordField />
    </AccountForm>
  ));
  if (account === undefined) throw new Error('The change was cancelled.');
  return account;
}
