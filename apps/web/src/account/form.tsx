import { useSignal } from '@preact/signals';
import { render } from 'preact';
import type { ComponentChildren } from 'preact';
import { errorMessage } from '@xylem/base';
import { RequestFailedError } from '../session.ts';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { reword } from '../ui/reword.ts';
import { postAccountRequest } from './api.ts';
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
  const [problem, isBusy] = [useSignal(''), useSignal(false)];
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = event.currentTarget;
    if (isBusy.value || !(form instanceof HTMLFormElement)) return;
    isBusy.value = true;
    problem.value = '';
    onSubmit((name) => form.querySelector<HTMLInputElement>(`[name=${name}]`)?.value ?? '')
      .catch((error: unknown) => (problem.value = errorMessage(error)))
      .finally(() => (isBusy.value = false));
  };
  return (
    <form class="fields" onSubmit={submit}>
      {children}
      <p class="problem" role="alert">
        {reword(problem.value)}
      </p>
      <footer>
        <button type="submit" class="main" aria-disabled={isBusy.value}>
          {verb}
        </button>
      </footer>
    </form>
  );
}

export function CurrentPasswordField() {
  return (
    <Field label="Current password" name="current" type="password" autocomplete="current-password" required autofocus />
  );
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
    return await postAccountRequest({ change });
  } catch (error) {
    if (!(error instanceof RequestFailedError && error.code === 'password-required')) throw error;
    return retryWithPassword(change);
  }
}

function retryWithPassword(change: object): Promise<OwnAccount> {
  const host = document.body.appendChild(document.createElement('div'));
  const { promise, resolve, reject } = Promise.withResolvers<OwnAccount>();
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    resolve(await postAccountRequest({ change, currentPassword: valueOf('current') }));
  };
  render(
    <Dialog title="Confirm your password" onClose={() => reject(new Error('The change was cancelled.'))}>
      <AccountForm verb="Confirm" onSubmit={submit}>
        <CurrentPasswordField />
      </AccountForm>
    </Dialog>,
    host,
  );
  return promise.finally(() => {
    host.querySelector('dialog')?.close();
    render(null, host);
    host.remove();
  });
}
