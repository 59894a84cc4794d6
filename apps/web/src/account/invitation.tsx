import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { AppTiles } from '../apps/tiles.tsx';
import { InstallInstructions } from '../install/instructions.tsx';
import type { DownloadOffer } from '../install/messages.ts';
import { navigate } from '../route.ts';
import { postWithoutSession, session, signIn, signOut } from '../session.ts';
import { signInByPasskey } from '../sign-in/sign-in.tsx';
import { useAction } from '../ui/action.ts';
import { Copyable } from '../ui/copy.tsx';
import { Logo } from '../ui/logo.tsx';
import { Explanation, Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { createPasskey } from './create-passkey.ts';
import type { RegistrationChallenge } from './create-passkey.ts';
import { AccountForm, NewPasswordFields, readNewPassword } from './form.tsx';
import { formatLoginCommand } from './login-command.ts';
import type { LoginTarget } from './login-command.ts';

interface InvitationResponse extends DownloadOffer {
  readonly invitation: LoginTarget & { readonly user: string; readonly question?: RegistrationChallenge };
  /** The root proxy that offers the downloads. */
  readonly proxy: string;
}

type Credential = { readonly password: string } | { readonly passkey: object };

const PHONE_WIDTH_PX = 860;
const PASSWORD_SET = 'Your password has been set. Verify to sign in.';

/**
 * Sends an invitation request. The secret is read from the URL fragment, which browsers never send, so the server
 * receives it only in the request body.
 */
function send(credential?: Credential): Promise<InvitationResponse> {
  return postWithoutSession('/api/invitation', { token: location.hash.slice(1), ...credential });
}

async function redeem(credential: Credential): Promise<void> {
  const { user } = (await send(credential)).invitation;
  history.replaceState(undefined, '', location.pathname);
  // Signing in asks for any second factor that the user needs. If the user cancels, the next sign-in asks again,
  // and the browser must not stay signed in as its previous user.
  await ('password' in credential ? signIn({ user, ...credential }, PASSWORD_SET) : signInByPasskey()).catch(signOut);
  if (session.value?.user === user && session.value.hasOnlyApps === true) {
    history.replaceState(undefined, '', '/apps');
    navigate('/apps');
  }
}

/** The screen that an invitation or reset link opens. The user does not need to be signed in. */
export function InvitationScreen() {
  // Pasting another link into the same tab changes only the URL fragment, so force a reload.
  useEffect(() => window.addEventListener('hashchange', () => location.reload()), []);
  const { value: opened, error } = useQuery([], send, ONCE);
  const chosen = useSignal<'password' | 'passkey' | undefined>(undefined);
  const choose = async (credential: Credential): Promise<void> => {
    await redeem(credential);
    chosen.value = 'password' in credential ? 'password' : 'passkey';
  };
  const known = opened.value;
  return (
    <main class="sign-in invitation">
      <section>
        <Logo />
        {known !== undefined &&
          (chosen.value === undefined ? (
            <Choice {...known} choose={choose} />
          ) : (
            <NextSteps {...known} chosen={chosen.value} />
          ))}
        {error.value !== undefined && (
          <>
            <h1>This link cannot be used</h1>
            <p role="alert">
              <Explanation of={error.value} />
            </p>
            <a href="/" target="_self">
              Go to the sign-in page
            </a>
          </>
        )}
      </section>
    </main>
  );
}

function Choice({
  invitation: { user, question },
  choose,
}: InvitationResponse & { readonly choose: (credential: Credential) => Promise<void> }) {
  const { error, run } = useAction();
  const choosePasskey = async (): Promise<void> => {
    // Fetch a new challenge, because the challenge loaded with the page may have expired.
    const { question: fresh } = (await send()).invitation;
    if (fresh !== undefined) await choose({ passkey: await createPasskey(user, fresh) });
  };
  const hasPasskeys = question !== undefined && 'PublicKeyCredential' in window;
  return (
    <>
      <h1>Welcome to Xylem, {user}</h1>
      <p class="dim">Choose a password for your account.</p>
      <AccountForm verb="Set password" onSubmit={async (valueOf) => choose({ password: readNewPassword(valueOf) })}>
        <NewPasswordFields user={user} />
      </AccountForm>
      {hasPasskeys && (
        <button type="button" onClick={() => run(choosePasskey)}>
          Create a passkey instead
        </button>
      )}
      <Problem of={error} isInForm />
    </>
  );
}

function NextSteps({ invitation, proxy, downloads, chosen }: InvitationResponse & { readonly chosen: string }) {
  const { user } = invitation;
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
        {chosen === 'passkey' && (
          <p class="dim">The client logs in with a password. Set one in the web UI first, under Your account.</p>
        )}
        <Copyable autofocus={false} label="the login command" text={formatLoginCommand(invitation, user)} />
        <h2>3. Connect</h2>
        <p class="dim">
          <code>xylem ls</code> lists your nodes, and <code>xylem ssh NODE</code> opens a shell.
        </p>
      </details>
    </>
  );
}
