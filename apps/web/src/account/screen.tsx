import { startRegistration } from '@simplewebauthn/browser';
import { useSignal } from '@preact/signals';
import { Query, QueryResult } from '../administration/answer.tsx';
import { deviceName } from '../device-name.ts';
import { apiRequest, RequestFailedError, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Screen } from '../ui/screen.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { formatDateTime, LoginsCard } from './logins.tsx';

interface Passkeys {
  readonly user: string;
  readonly passkeys: readonly { readonly id: string; readonly name: string; readonly addedAtMs: number }[];
  /** Identifies a passkey that awaits approval on the command line. */
  readonly pendingCode?: string;
  /** The WebAuthn challenge. Absent if the web UI has no host name, which passkeys require. */
  readonly question?: { readonly challenge: string; readonly rpId: string };
}

/** COSE identifiers of Ed25519, P-256 and RSA. */
const ALGORITHMS = [-8, -7, -257].map((alg) => ({ type: 'public-key' as const, alg }));

const APPROVAL_REQUIRED = 428;

const passkeys = new Query(() => change({}));

async function change(wanted: object): Promise<Passkeys> {
  return (await apiRequest('POST', '/api/passkeys', JSON.stringify(wanted))).json() as Promise<Passkeys>;
}

/** The account settings of the signed-in user. */
export function AccountScreen() {
  return (
    <Screen title="Your account" note={session.value?.user}>
      <QueryResult answer={passkeys} what="your passkeys">
        {(known) => <PasskeysCard known={known} />}
      </QueryResult>
      <LoginsCard />
    </Screen>
  );
}

function PasskeysCard({ known }: { readonly known: Passkeys }) {
  return (
    <section class="card" aria-labelledby="passkeys">
      <header>
        <h2 id="passkeys">Passkeys</h2>
        <span class="end">
          <AddPasskey known={known} />
        </span>
      </header>
      {known.passkeys.length === 0 && (
        <p class="within">
          Sign in without a password, by your fingerprint, your face or the lock of your device. A passkey works at this
          page and nowhere else.
        </p>
      )}
      {known.pendingCode !== undefined && <Approval code={known.pendingCode} />}
      <ul class="rows">
        {known.passkeys.map(({ id, name, addedAtMs }) => (
          <li key={id}>
            <b>{name}</b>
            <span class="ports">added {formatDateTime(addedAtMs)}</span>
            <ConfirmButton
              confirmation={{
                title: `Remove the passkey ${name}?`,
                verb: 'Remove',
                consequences: [
                  'You can no longer sign in with this passkey. This cannot be undone, but you can add a new one.',
                ],
              }}
              name={name}
              act={() => passkeys.change(() => change({ remove: id }))}
            />
          </li>
        ))}
      </ul>
    </section>
  );
}

function Approval({ code }: { readonly code: string }) {
  return (
    <div class="within fields" role="status">
      <p>
        Your new passkey does not work yet. To prove that you added it, run this within 10 minutes on a machine where
        you are logged in with <code>xylem login</code>:
      </p>
      <Copyable label="the approval command" text={`xylem passkeys approve ${code}`} />
      <footer>
        <button type="button" onClick={() => void passkeys.refresh()}>
          I have approved it
        </button>
      </footer>
    </div>
  );
}

function AddPasskey({ known }: { readonly known: Passkeys }) {
  const isBusy = useSignal(false);
  if (known.question === undefined) {
    return <p class="dim">Passkeys require a host name. Ask an administrator to set the registry's root key to one.</p>;
  }
  const press = (): void => {
    isBusy.value = true;
    // The error is already displayed above the card.
    passkeys
      .change(() => add(known))
      .catch(() => undefined)
      .finally(() => (isBusy.value = false));
  };
  return (
    <button type="button" class="main" onClick={press} aria-disabled={isBusy.value}>
      {isBusy.value ? 'Waiting for your device…' : 'Add a passkey'}
    </button>
  );
}

async function add({ user, passkeys: earlier }: Passkeys): Promise<void> {
  // Fetch a new challenge, because the first may have expired while the screen was open.
  const { question } = await change({});
  if (question === undefined) return;
  const { challenge, rpId } = question;
  const id = btoa(user).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  const response = await startRegistration({
    optionsJSON: {
      challenge,
      rp: { id: rpId, name: 'Xylem' },
      user: { id, name: user, displayName: user },
      pubKeyCredParams: ALGORITHMS,
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
      excludeCredentials: earlier.map((each) => ({ id: each.id, type: 'public-key' })),
    },
  });
  await change({ add: { name: deviceName(), response } }).catch((error: unknown) => {
    if (!(error instanceof RequestFailedError && error.status === APPROVAL_REQUIRED)) throw error;
  });
}
