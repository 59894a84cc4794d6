import { signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { AppTiles } from '../apps/tiles.tsx';
import { InstallInstructions } from '../install/instructions.tsx';
import type { DownloadOffer } from '../install/messages.ts';
import { navigate } from '../route.ts';
import { session, signIn, signOut } from '../session.ts';
import { signInByPasskey } from '../sign-in/sign-in.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Logo } from '../ui/logo.tsx';
import { createPasskey } from './create-passkey.ts';
import type { RegistrationChallenge } from './create-passkey.ts';
import { AccountForm, NewPasswordFields, readNewPassword } from './form.tsx';
import { fetchWithBusyRetry } from '../busy-retry.ts';
import { reword } from '../ui/reword.ts';

interface InvitationResponse extends DownloadOffer {
  readonly invitation: {
    readonly user: string;
    readonly root: string;
    readonly domain: string;
    readonly pin: string;
    readonly question?: RegistrationChallenge;
  };
  /** The root proxy that offers the downloads. */
  readonly proxy: string;
}

const TIMEOUT_MS = 15_000;
const PHONE_WIDTH_PX = 860;
const DEFAULT_DOMAIN = 'xylem.internal';

const opened = signal<InvitationResponse | undefined>(undefined);
/** The credential that the user has set. */
const chosen = signal<'password' | 'passkey' | undefined>(undefined);
const problem = signal('');

/**
 * Sends an invitation request. The secret is read from the URL fragment, which browsers never send, so the server
 * receives it only in the request body.
 */
async function send(credential: object): Promise<InvitationResponse> {
  const body = JSON.stringify({ token: location.hash.slice(1), ...credential });
  const response = await fetchWithBusyRetry('/api/invitation', {
    method: 'POST',
    body,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const answer = (await response.json()) as InvitationResponse & { readonly error?: string; readonly remedy?: string };
  if (response.ok) return answer;
  throw new Error([answer.error, answer.remedy].filter(Boolean).join('; '));
}

async function redeem(credential: { readonly password: string } | { readonly passkey: object }): Promise<void> {
  const answer = await send(credential);
  history.replaceState(undefined, '', location.pathname);
  const { user } = answer.invitation;
  // Signing in asks for any second factor that the user needs. If the user cancels, the next sign-in asks again,
  // and the browser must not stay signed in as its previous user.
  await ('password' in credential ? signIn({ user, ...credential }) : signInByPasskey()).catch(signOut);
  if (session.value?.user === user && session.value.hasOnlyApps === true) {
    history.replaceState(undefined, '', '/apps');
    return navigate('/apps');
  }
  opened.value = answer;
  chosen.value = 'password' in credential ? 'password' : 'passkey';
}

async function redeemWithPasskey(): Promise<void> {
  // Fetch a new challenge, because the challenge loaded with the page may have expired.
  const { user, question } = (await send({})).invitation;
  if (question !== undefined) await redeem({ passkey: await createPasskey(user, question) });
}

function showProblem(error: unknown): void {
  problem.value = errorMessage(error);
}

/** The screen that an invitation or reset link opens. The user does not need to be signed in. */
export function InvitationScreen() {
  useEffect(() => {
    // Pasting another link into the same tab changes only the URL fragment, so force a reload.
    window.addEventListener('hashchange', () => location.reload());
    send({}).then((answer) => (opened.value = answer), showProblem);
  }, []);
  const known = opened.value;
  return (
    <main class="sign-in invitation">
      <section>
        <Logo />
        {known !== undefined && (chosen.value === undefined ? <Choice {...known} /> : <NextSteps {...known} />)}
        {known === undefined && problem.value !== '' && (
          <>
            <h1>This link cannot be used</h1>
            <p role="alert">{reword(problem.value)}</p>
            <a href="/" target="_self">
              Go to the sign-in page
            </a>
          </>
        )}
      </section>
    </main>
  );
}

function Choice({ invitation: { user, question } }: InvitationResponse) {
  const hasPasskeys = question !== undefined && 'PublicKeyCredential' in window;
  return (
    <>
      <h1>Welcome to Xylem, {user}</h1>
      <p class="dim">Choose a password for your account.</p>
      <AccountForm verb="Set password" onSubmit={async (valueOf) => redeem({ password: readNewPassword(valueOf) })}>
        <NewPasswordFields user={user} />
      </AccountForm>
      {hasPasskeys && (
        <button type="button" onClick={() => void redeemWithPasskey().catch(showProblem)}>
          Create a passkey instead
        </button>
      )}
      <p class="problem" role="alert">
        {reword(problem.value)}
      </p>
    </>
  );
}

function NextSteps({ invitation: { user, root, domain, pin }, proxy, downloads }: InvitationResponse) {
  const name = user.includes("'") ? `"${user}"` : user;
  const address = root || `${location.hostname}:${location.port || 443}`;
  const login = `xylem login --root ${address} --user ${name} --pin ${pin}`;
  const isSignedIn = session.value?.user === user;
  const hasApps = isSignedIn && session.value?.apps.length !== 0;
  return (
    <>
      <h1>Your account is ready</h1>
      {hasApps && <AppTiles />}
      <p>
        <a href="/" target="_self">
          {isSignedIn ? 'Continue to the web UI' : 'Sign in to the web UI'}
        </a>{' '}
        as <b>{user}</b>. For that you need nothing else.
      </p>
      <details open={isSignedIn && !hasApps && innerWidth > PHONE_WIDTH_PX}>
        <summary>Use Xylem from a terminal</summary>
        <h2>1. Install the client</h2>
        <InstallInstructions downloads={downloads} proxy={proxy} />
        <h2>2. Log in</h2>
        {chosen.value === 'passkey' && (
          <p class="dim">The client logs in with a password. Set one in the web UI first, under Your account.</p>
        )}
        <Copyable
          autofocus={false}
          label="the login command"
          text={domain === DEFAULT_DOMAIN ? login : `${login} --domain ${domain}`}
        />
        <h2>3. Connect</h2>
        <p class="dim">
          <code>xylem ls</code> lists your nodes, and <code>xylem ssh NODE</code> opens a shell.
        </p>
      </details>
    </>
  );
}
