/** Answers an app's request to sign the user out. Any website can send one, so a signed-in user is always asked. */
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { isSignOutUnfinished } from '../receipts.ts';
import { postWithoutSession, session, signOut } from '../session.ts';
import { Logo } from '../ui/logo.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';

interface Plan {
  readonly app?: string;
  /** The app's return address, if it is registered. */
  readonly location?: string;
  /** The same request at the server's current address, where the login is. */
  readonly moved?: string;
}

export function SignOutScreen() {
  const query = useQuery([], fetchPlan, ONCE);
  const isBusy = useSignal(false);
  const [plan, error] = [query.value.value, query.error.value];
  const isSignedIn = Boolean(session.value);
  const isDone = !isSignedIn && !isSignOutUnfinished.value;
  const next = plan?.moved ?? (isDone ? plan?.location : undefined);
  useEffect(() => {
    if (next !== undefined) location.replace(next);
  }, [next]);
  if (next !== undefined || (plan === undefined && error === undefined)) return null;
  const confirm = (): void => {
    if (!isBusy.value) void signOut();
    isBusy.value = true;
  };
  return (
    <main class="sign-in">
      <section>
        <Logo />
        <h1>{isSignedIn ? 'Sign out of all apps?' : isDone ? 'You are signed out' : 'Signing out…'}</h1>
        {isSignedIn && (
          <p>
            {plan?.app || 'An app'} asks to sign {session.value?.user} out of Xylem in this browser.
          </p>
        )}
        <Problem of={error} isInForm />
        <div class="ways">
          {isSignedIn && (
            <button type="button" class="main" aria-disabled={isBusy.value} onClick={confirm}>
              Sign out
            </button>
          )}
          <a class="button" href={(isSignedIn && plan?.location) || '/apps'}>
            {isSignedIn ? 'Stay signed in' : 'Sign in again'}
          </a>
        </div>
      </section>
    </main>
  );
}

function fetchPlan(): Promise<Plan> {
  return postWithoutSession<Plan>('/api/openid/plan-sign-out', { query: location.search.slice(1) });
}
