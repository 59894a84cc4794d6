/** Answers an app's OpenID authorization request. The registry decides; this page only supplies the login. */
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { apiRequest, session } from '../session.ts';
import { askForFreshSignIn } from '../sign-in/fresh-sign-in.tsx';
import { SignInScreen } from '../sign-in/sign-in.tsx';
import { Logo } from '../ui/logo.tsx';
import { reword } from '../ui/reword.ts';
import { appName } from './app-name.ts';

interface Answer {
  readonly outcome: 'redirect' | 'needs-login' | 'refused';
  readonly location: string;
  readonly detail: string;
  readonly app: string;
}

/** The sessionStorage key of the request for which a sign-in was asked. Single sign-on leaves the page in between. */
const ASKED = 'openid sign-in';
const TIMEOUT_MS = 15_000;

export function OpenIdScreen() {
  const [answer, isSignedIn] = [useSignal<Answer | undefined>(undefined), Boolean(session.value)];
  useEffect(() => {
    answer.value = undefined;
    void authorize(isSignedIn)
      .catch((error: unknown) => refuse(errorMessage(error)))
      .then((result) => (answer.value = result));
  }, [isSignedIn]);
  const { outcome, location = '', detail = '' } = answer.value ?? {};
  if (outcome === 'needs-login') return <SignInScreen reauthenticate={demandsAuthentication()} />;
  const name = appName.value || 'the app';
  return (
    <main class="sign-in">
      <section>
        <Logo />
        <h1>{outcome === 'refused' ? `You cannot sign in to ${name}` : `Signing in to ${name}…`}</h1>
        <p class="problem" role="alert">
          {reword(detail)}
        </p>
        {outcome !== undefined && (
          <div class="ways">
            {/* A phone may open another app only after a tap. */}
            <a class="button" href={outcome === 'refused' ? '/apps' : location}>
              {outcome === 'refused' ? 'Your apps' : 'Continue'}
            </a>
            {outcome === 'refused' && location !== '' && (
              <a class="button" href={location}>
                Back to {name}
              </a>
            )}
          </div>
        )}
      </section>
    </main>
  );
}

function refuse(detail: string, location = ''): Answer {
  return { outcome: 'refused', location, detail, app: '' };
}

/** Whether a session at the single sign-on provider, which may be of any age, is not enough for the app. */
function demandsAuthentication(): boolean {
  const params = new URLSearchParams(location.search);
  return Boolean(params.get('max_age')) || params.get('prompt')?.split(' ').includes('login') === true;
}

async function authorize(isSignedIn: boolean): Promise<Answer> {
  const query = location.search.slice(1);
  const isFresh = sessionStorage.getItem(ASKED) === query;
  const answer = await send(isSignedIn, JSON.stringify({ query, isFresh }));
  appName.value = answer.app;
  if (answer.outcome === 'redirect') {
    sessionStorage.removeItem(ASKED);
    location.replace(answer.location);
  }
  if (answer.outcome !== 'needs-login') return answer;
  if (isSignedIn && !(await askForFreshSignIn('The app asks you to sign in again.')))
    return refuse('The app needs a new sign-in.', answer.location);
  sessionStorage.setItem(ASKED, query);
  return isSignedIn ? authorize(true) : answer;
}

async function send(isSignedIn: boolean, body: string): Promise<Answer> {
  if (isSignedIn) return (await (await apiRequest('POST', '/api/openid/authorize', body)).json()) as Answer;
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const response = await fetch('/api/openid/authorize-signed-out', { method: 'POST', body, signal });
  const answer = (await response.json()) as Answer & { readonly error?: string };
  return answer.error === undefined ? answer : refuse(answer.error);
}
