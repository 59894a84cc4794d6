/** Answers an app's OpenID authorization request. The registry decides; this page only supplies the login. */
import { path } from '../route.ts';
import { apiRequest, postWithoutSession, session } from '../session.ts';
import { askForFreshSignIn } from '../sign-in/fresh-sign-in.tsx';
import { SignInScreen } from '../sign-in/sign-in.tsx';
import { Logo } from '../ui/logo.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { appName } from './app-name.ts';
import { enter, fetchPass, submit } from './open.tsx';
import { SignOutScreen } from './sign-out.tsx';

interface Answer {
  readonly outcome: 'redirect' | 'needs-login' | 'refused';
  readonly location: string;
  /** Why the request is refused: a message or an error. */
  readonly detail: unknown;
  readonly app: string;
  /** Set if a page of this app must post the fields in the fragment of `location`. */
  readonly postingHost?: string | undefined;
  /** Set if any program on this device may be the one that asks. */
  readonly needsConsent?: boolean | undefined;
}

/** The sessionStorage key of the request for which a sign-in was asked. Single sign-on leaves the page in between. */
const ASKED = 'openid sign-in';

export function OpenIdScreen() {
  return path.value === '/openid/logout' ? <SignOutScreen /> : <AuthorizationScreen />;
}

function AuthorizationScreen() {
  const isSignedIn = Boolean(session.value);
  const answer = useQuery([isSignedIn], () => authorize(isSignedIn).catch(refuse), ONCE).value;
  const { outcome, location = '', detail, postingHost, needsConsent = false } = answer.value ?? {};
  const follow = (event: Event): void => {
    if (postingHost === undefined) return;
    event.preventDefault();
    submit(postingHost, { isGuest: 'true', callback: location });
  };
  if (outcome === 'needs-login') return <SignInScreen reauthenticate={demandsAuthentication()} />;
  const [name, isRefused] = [appName.value || 'the app', outcome === 'refused'];
  return (
    <main class="sign-in">
      <section>
        <Logo />
        <h1>
          {isRefused
            ? `You cannot sign in to ${name}`
            : needsConsent
              ? `Sign in to ${name}?`
              : `Signing in to ${name}…`}
        </h1>
        {needsConsent && !isRefused && (
          <p>A program on this device asks to sign in as you. Continue only if you have just started this in {name}.</p>
        )}
        <Problem of={detail} isInForm />
        {outcome !== undefined && (isRefused || needsConsent || postingHost === undefined) && (
          <div class="ways">
            {isRefused && (
              <a class="button" href="/apps">
                Your apps
              </a>
            )}
            {/* A phone may open another app only after a tap. */}
            {location !== '' && (
              <a class="button" href={location} onClick={follow}>
                {isRefused ? `Back to ${name}` : 'Continue'}
              </a>
            )}
          </div>
        )}
      </section>
    </main>
  );
}

function refuse(detail: unknown): Answer {
  return { outcome: 'refused', location: '', detail, app: '' };
}

/** Whether a session at the single sign-on provider, which may be of any age, is not enough for the app. */
function demandsAuthentication(): boolean {
  const params = new URLSearchParams(location.search);
  return Boolean(params.get('max_age')) || params.get('prompt')?.split(' ').includes('login') === true;
}

async function authorize(isSignedIn: boolean): Promise<Answer> {
  const query = location.search.slice(1);
  const isFresh = sessionStorage.getItem(ASKED) === query;
  const answer = await send(isSignedIn, { query, isFresh });
  appName.value = answer.app;
  if (answer.outcome === 'redirect') {
    sessionStorage.removeItem(ASKED);
    if (answer.needsConsent) return answer;
    if (answer.postingHost === undefined) location.replace(answer.location);
    else await postResponse(answer.postingHost, answer.location);
  }
  if (answer.outcome !== 'needs-login') return answer;
  if (isSignedIn && !(await askForFreshSignIn('The app asks you to sign in again.')))
    return { ...answer, outcome: 'refused', detail: 'The app needs a new sign-in.' };
  sessionStorage.setItem(ASKED, query);
  return isSignedIn ? authorize(true) : answer;
}

/** A code also opens the app, whose prompt for a sign-in would otherwise interrupt the form. */
async function postResponse(host: string, callback: string): Promise<void> {
  if (!new URLSearchParams(callback.split('#')[1]).has('code')) return submit(host, { isGuest: 'true', callback });
  await enter(host, { pass: (await fetchPass(host)).pass, callback });
}

async function send(isSignedIn: boolean, body: object): Promise<Answer> {
  if (!isSignedIn) return postWithoutSession('/api/openid/authorize-signed-out', body);
  return (await apiRequest('POST', '/api/openid/authorize', JSON.stringify(body))).json() as Promise<Answer>;
}
