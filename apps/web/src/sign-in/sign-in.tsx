import { useSignal, signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { appName, isStrayHost, loadAppName } from '../open/app-name.ts';
import { listOpenedApps } from '../opened-apps.ts';
import { listReceipts } from '../receipts.ts';
import { startSingleSignOn, signInError, signIn, signOut, fetchSignInMethods, hasSignedOut } from '../session.ts';
import type { SignInMethods } from '../session.ts';
import { Logo } from '../ui/logo.tsx';
import { Field } from '../ui/field.tsx';
import { reword } from '../ui/reword.ts';

export interface SignInOptions {
  /** Makes the single sign-on provider authenticate the user, even if it has a session. */
  readonly reauthenticate?: boolean;
}

export function SignInScreen(options: SignInOptions) {
  const isBusy = useSignal(false);
  useEffect(() => void loadAppName(), []);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    if (!(event.currentTarget instanceof HTMLFormElement)) return;
    const form = event.currentTarget;
    const fieldValue = (name: string): string => form.querySelector<HTMLInputElement>(`[name=${name}]`)?.value ?? '';
    isBusy.value = true;
    try {
      await signIn({ user: fieldValue('user').trim(), password: fieldValue('password') });
    } catch (error) {
      signInError.value = errorMessage(error);
      form.querySelector<HTMLInputElement>('[name=password]')?.select();
    } finally {
      isBusy.value = false;
    }
  };
  return (
    <main class="sign-in">
      <form onSubmit={(event) => void submit(event)} aria-describedby="problem">
        <Logo />
        {isStrayHost.value && (
          <p class="problem">There is no app at {location.hostname}. Check the address, or sign in to see your apps.</p>
        )}
        <h1>Sign in to {appName.value || 'Xylem'}</h1>
        <Field label="Name" name="user" autocomplete="username" required autofocus />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
        <p id="problem" class="problem" role="alert">
          {reword(signInError.value)}
        </p>
        <button class="main" type="submit" aria-disabled={isBusy.value}>
          {isBusy.value ? 'Signing in…' : 'Sign in'}
        </button>
        <OtherWays {...options} onProblem={(text) => (signInError.value = text)} />
        {hasSignedOut() && listOpenedApps().length > 0 && (
          <p class="dim">When someone else signs in here, your apps can lose offline data that has not synced.</p>
        )}
      </form>
    </main>
  );
}

const signInMethods = signal<SignInMethods>({});

/** Buttons for passkeys and single sign-on. `onProblem` receives an error message, or '' when a new attempt starts. */
function OtherWays({ onProblem, ...options }: SignInOptions & { readonly onProblem: (problem: string) => void }) {
  const isBusy = useSignal(false);
  useEffect(() => {
    fetchSignInMethods()
      .then((known) => (signInMethods.value = known))
      .catch(() => undefined);
  }, []);
  const { passkey, oidc } = signInMethods.value;
  const start = (act: () => Promise<void>): void => {
    isBusy.value = true;
    onProblem('');
    act()
      .catch((error: unknown) => onProblem(explainSignInError(error)))
      .finally(() => (isBusy.value = false));
  };
  return (
    <div class="ways">
      {passkey !== undefined && 'PublicKeyCredential' in window && (
        <button type="button" onClick={() => start(signInByPasskey)} aria-disabled={isBusy.value}>
          Use a passkey
        </button>
      )}
      {oidc !== undefined && (
        <button type="button" onClick={() => start(() => startSingleSignOn(options))} aria-disabled={isBusy.value}>
          Continue with {new URL(oidc.issuer).host}
        </button>
      )}
      {appName.value === '' && listReceipts(Date.now()).length > 0 && (
        <button type="button" onClick={() => start(signOut)} aria-disabled={isBusy.value}>
          Sign out of your apps
        </button>
      )}
    </div>
  );
}

export async function signInByPasskey(): Promise<void> {
  // Fetch a new challenge, because the challenge loaded with the screen may have expired.
  const [{ startAuthentication }, { passkey }] = await Promise.all([
    import('@simplewebauthn/browser'),
    fetchSignInMethods(),
  ]);
  if (passkey === undefined) return;
  const optionsJSON = { ...passkey, userVerification: 'required' as const };
  await signIn({ passkey: await startAuthentication({ optionsJSON }) });
}

export function explainSignInError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.name === 'NotAllowedError' ? 'No passkey was used. Try again, or sign in another way.' : error.message;
}
