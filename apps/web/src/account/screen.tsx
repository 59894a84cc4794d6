import { useSignal } from '@preact/signals';
import { QueryResult } from '../ui/query.tsx';
import { SignedInInstallInstructions } from '../install/instructions.tsx';
import { SecondFactorCard } from '../mfa/card.tsx';
import { session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Screen } from '../ui/screen.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { formatDateTime } from '../ui/time.ts';
import { fetchOwnAccount, ownAccount } from './api.ts';
import type { OwnAccount } from './api.ts';
import { createPasskey } from './create-passkey.ts';
import { changeCredential } from './form.tsx';
import { LoginsCard } from './logins.tsx';
import { PasswordCard } from './password.tsx';
import { SshKeysCard } from './ssh-keys.tsx';

export function AccountScreen() {
  // SSH keys and the approval of a new passkey need the CLI.
  const usesCli = session.value?.hasOnlyApps !== true;
  return (
    <Screen title="Your account" note={session.value?.user}>
      <QueryResult query={ownAccount} what="your account">
        {(known) => (
          <>
            <PasswordCard account={known} />
            <SecondFactorCard account={known} />
            {(usesCli || known.passkeys.length > 0) && <PasskeysCard known={known} />}
            {usesCli && <SshKeysCard account={known} />}
          </>
        )}
      </QueryResult>
      <LoginsCard />
      {usesCli && (
        <section class="card" aria-labelledby="install-client">
          <header>
            <h2 id="install-client">Install the client</h2>
          </header>
          <div class="within">
            <SignedInInstallInstructions />
          </div>
        </section>
      )}
    </Screen>
  );
}

function PasskeysCard({ known }: { readonly known: OwnAccount }) {
  return (
    <section class="card" aria-labelledby="passkeys">
      <header>
        <h2 id="passkeys">Passkeys</h2>
        <span class="end">{session.value?.hasOnlyApps !== true && <AddPasskey known={known} />}</span>
      </header>
      {known.passkeys.length === 0 && (
        <p class="within">
          Sign in without a password, using your fingerprint, face or screen lock. A passkey works only on this website.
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
              act={() => ownAccount.change(() => remove(id))}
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
        <button type="button" onClick={() => void ownAccount.refresh()}>
          I have approved it
        </button>
      </footer>
    </div>
  );
}

function AddPasskey({ known }: { readonly known: OwnAccount }) {
  const isBusy = useSignal(false);
  if (known.question === undefined) {
    return (
      <p class="dim">
        Passkeys require a host name. Ask an administrator to set the <code>root</code> key in the registry's
        configuration file to a host name.
      </p>
    );
  }
  const press = (): void => {
    isBusy.value = true;
    // Ignore a rejection, because `ownAccount.change` already displays the error above the card.
    ownAccount
      .change(add)
      .catch(() => undefined)
      .finally(() => (isBusy.value = false));
  };
  return (
    <button type="button" onClick={press} aria-disabled={isBusy.value}>
      {isBusy.value ? 'Waiting for your device…' : 'Add a passkey'}
    </button>
  );
}

async function add(): Promise<void> {
  // Fetch a new challenge, because the challenge loaded with the screen may have expired.
  const { user, passkeys, question } = await fetchOwnAccount();
  if (question === undefined) return;
  const passkey = await createPasskey(user, question, passkeys);
  await changeCredential({ action: 'add-passkey', ...passkey });
}

async function remove(id: string): Promise<void> {
  await changeCredential({ action: 'remove-passkey', id });
}
