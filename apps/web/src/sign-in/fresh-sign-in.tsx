/** Signs the user in again without leaving the page, so that an open dialog keeps its input. */
import { useEffect } from 'preact/hooks';
import { fetchOwnAccount } from '../account/api.ts';
import type { OwnAccount } from '../account/api.ts';
import { AccountForm, CurrentPasswordField } from '../account/form.tsx';
import { fetchSignInMethods, loadSession, session, signIn, startSingleSignOn } from '../session.ts';
import type { SignInMethods } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Problem } from '../ui/problem.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { Empty } from '../ui/screen.tsx';
import { signInByPasskey } from './sign-in.tsx';

/** Single sign-on navigates to the provider, so it runs in a second window, which opens at this path. */
const WINDOW_PATH = '/sign-in-again';
const DONE = '#done';
/**
 * The BroadcastChannel on which the sign-in window reports success. `window.opener` cannot be used, because the
 * Cross-Origin-Opener-Policy clears it when the window visits the provider.
 */
const CHANNEL = 'xylem-signed-in';

/** The sign-in in progress. Concurrent requests share one dialog. */
let asking: Promise<boolean> | undefined;

/** Resolves with true once the same user has signed in again, and with false if they cancel. */
export function askForFreshSignIn(
  reason = 'This change needs a recent sign-in. It continues afterwards, with everything that you typed.',
): Promise<boolean> {
  asking ??= ask(session.value?.user ?? '', reason).finally(() => (asking = undefined));
  return asking;
}

async function ask(user: string, reason: string): Promise<boolean> {
  const [methods, account] = await Promise.all([
    fetchSignInMethods().catch((): SignInMethods => ({})),
    fetchOwnAccount().catch(() => undefined),
  ]);
  const isDone = await showDialog<true>('Sign in again', (done) => (
    <>
      <p class="dim">{reason}</p>
      <FreshSignInForm user={user} methods={methods} account={account} onDone={() => done(true)} />
    </>
  ));
  // The passkey or the provider may have signed in a different user, in whose name the change must not be made.
  return isDone === true && session.value?.user === user;
}

interface FormProps {
  readonly user: string;
  readonly methods: SignInMethods;
  /** Undefined if it could not be loaded. Every method is then offered. */
  readonly account: OwnAccount | undefined;
  readonly onDone: () => void;
}

function FreshSignInForm({ user, methods: { passkey, oidc }, account, onDone }: FormProps) {
  const { error, run } = useAction();
  useEffect(() => {
    const channel = new BroadcastChannel(CHANNEL);
    channel.onmessage = () => run(() => loadSession().then(onDone));
    return () => channel.close();
  }, []);
  const submit = (valueOf: (name: string) => string) => signIn({ user, password: valueOf('current') }).then(onDone);
  return (
    <>
      {account?.hasPassword !== false && (
        <AccountForm verb="Sign in" onSubmit={submit}>
          <input autocomplete="username" value={user} readOnly hidden />
          <CurrentPasswordField label={`Password of ${user}`} />
        </AccountForm>
      )}
      {oidc !== undefined && account?.issuer !== '' && (
        <button type="button" class={account && 'main'} autofocus onClick={() => run(openProvider)}>
          Continue with {new URL(oidc.issuer).host}
        </button>
      )}
      {passkey !== undefined && 'PublicKeyCredential' in window && (
        <button type="button" onClick={() => run(() => signInByPasskey().then(onDone))}>
          Use a passkey
        </button>
      )}
      <Problem of={error} />
    </>
  );
}

async function openProvider(): Promise<void> {
  if (window.open(WINDOW_PATH, '_blank', 'popup,width=520,height=680') === null)
    throw new Error('The browser blocked the sign-in window. Allow pop-ups for this site.');
}

/**
 * The single sign-on pop-up. It redirects to the OpenID provider, and notifies the main window when the provider
 * redirects back.
 */
export function SignInWindowScreen() {
  const { error, run } = useAction();
  const isDone = location.hash === DONE;
  useEffect(() => {
    if (isDone) {
      new BroadcastChannel(CHANNEL).postMessage('');
      window.close();
      return;
    }
    run(() => startSingleSignOn({ reauthenticate: true, returnTo: WINDOW_PATH + DONE }));
  }, []);
  return (
    <main>
      <Empty title={isDone ? 'You are signed in' : 'Signing in…'}>
        {isDone ? <p role="status">You can close this window.</p> : <Problem of={error} />}
      </Empty>
    </main>
  );
}
