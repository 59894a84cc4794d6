import { useEffect } from 'preact/hooks';
import { proveByPasskey } from '../mfa/requests.ts';
import { appName, isStrayHost, loadAppName } from '../open/app-name.ts';
import { listOpenedApps } from '../opened-apps.ts';
import { listReceipts } from '../receipts.ts';
import { startSingleSignOn, signInError, signIn, signOut, fetchSignInMethods, hasSignedOut } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Logo } from '../ui/logo.tsx';
import { Field } from '../ui/field.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';

export interface SignInOptions {
  /** Makes the single sign-on provider authenticate the user, even if it has a session. */
  readonly reauthenticate?: boolean;
}

export function SignInScreen(options: SignInOptions) {
  const { isBusy, error, run } = useAction();
  const { passkey, oidc } = useQuery([], fetchSignInMethods, ONCE).value.value ?? {};
  useEffect(() => void loadAppName(), []);
  const start = (attempt: () => Promise<void>): void => {
    signInError.value = undefined;
    run(attempt);
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const [user, password] = (event.currentTarget as HTMLFormElement).querySelectorAll('input');
    start(() => signIn({ user: user?.value.trim(), password: password?.value }).finally(() => password?.select()));
  };
  return (
    <main class="sign-in">
      <form onSubmit={submit}>
        <Logo />
        {isStrayHost.value && (
          <p class="problem">There is no app at {location.hostname}. Check the address, or sign in to see your apps.</p>
        )}
        <h1>Sign in to {appName.value || 'Xylem'}</h1>
        <Field label="Name" name="user" autocomplete="username" required autofocus />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
        <Problem of={signInError.value ?? error} isInForm />
        <button class="main" type="submit" aria-disabled={isBusy}>
          {isBusy ? 'Signing in…' : 'Sign in'}
        </button>
        <div class="ways">
          {passkey !== undefined && 'PublicKeyCredential' in window && (
            <button type="button" onClick={() => start(signInByPasskey)} aria-disabled={isBusy}>
              Use a passkey
            </button>
          )}
          {oidc !== undefined && (
            <button type="button" onClick={() => start(() => startSingleSignOn(options))} aria-disabled={isBusy}>
              Continue with {new URL(oidc.issuer).host}
            </button>
          )}
          {appName.value === '' && listReceipts(Date.now()).length > 0 && (
            <button type="button" onClick={() => start(signOut)} aria-disabled={isBusy}>
              Sign out of your apps
            </button>
          )}
        </div>
        {hasSignedOut() && listOpenedApps().length > 0 && (
          <p class="dim">When someone else signs in here, your apps can lose offline data that has not synced.</p>
        )}
      </form>
    </main>
  );
}

export async function signInByPasskey(): Promise<void> {
  await signIn(await proveByPasskey());
}
