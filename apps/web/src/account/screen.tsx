import { SignedInInstallInstructions } from '../install/instructions.tsx';
import { SecondFactorCard } from '../mfa/card.tsx';
import { session } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Copyable } from '../ui/copy.tsx';
import { Problem } from '../ui/problem.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';
import { askToConfirm, ConfirmButton } from '../ui/confirm.tsx';
import { formatDateTime } from '../ui/time.ts';
import { fetchOwnAccount } from './api.ts';
import type { OwnAccount } from './api.ts';
import { createPasskey } from './create-passkey.ts';
import { changeCredential } from './form.tsx';
import { formatLoginCommand } from './login-command.ts';
import { LoginsCard } from './logins.tsx';
import { PasswordCard } from './password.tsx';
import { SshKeysCard } from './ssh-keys.tsx';

/** Shown first to a user who has only apps, and so has never needed the client. */
const APPROVAL_NEEDED = {
  title: 'Add a passkey?',
  verb: 'Continue',
  consequences: [
    'So that nobody else can add a passkey to your account, you must approve it within 10 minutes with the xylem client, on a computer. The next step shows how.',
    'If you have no computer, ask an administrator to reset your credentials. The link that you then get creates a passkey that needs no approval.',
  ],
};

export function AccountScreen() {
  const account = useQuery([], fetchOwnAccount);
  const usesCli = session.value?.hasOnlyApps !== true;
  return (
    <Screen title="Your account" note={session.value?.user}>
      <QueryResult query={account} what="your account">
        {(known) => (
          <>
            <PasswordCard account={known} />
            <SecondFactorCard account={known} />
            {(usesCli || known.question !== undefined || known.passkeys.length > 0) && <PasskeysCard known={known} />}
            {usesCli && <SshKeysCard account={known} />}
          </>
        )}
      </QueryResult>
      <LoginsCard />
      {(usesCli || account.value.value?.pendingCode !== undefined) && (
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
  const { isBusy, error, run } = useAction();
  return (
    <section class="card" aria-labelledby="passkeys">
      <header>
        <h2 id="passkeys">Passkeys</h2>
        {known.question === undefined ? (
          <p class="end dim">
            Passkeys require a host name. Ask an administrator to set the <code>root</code> key in the registry's
            configuration file to a host name.
          </p>
        ) : (
          <button type="button" class="end" onClick={() => run(addPasskey)} aria-disabled={isBusy}>
            {isBusy ? 'Waiting for your device…' : 'Add a passkey'}
          </button>
        )}
      </header>
      <Problem of={error} />
      {known.passkeys.length === 0 && (
        <p class="within">
          Sign in without a password, using your fingerprint, face or screen lock. A passkey works only on this website.
        </p>
      )}
      {known.pendingCode !== undefined && <Approval code={known.pendingCode} account={known} />}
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
              act={() => changeCredential({ action: 'remove-passkey', id })}
            />
          </li>
        ))}
      </ul>
    </section>
  );
}

function Approval({ code, account }: { readonly code: string; readonly account: OwnAccount }) {
  const { user, issuer, hasPassword, loginTarget = {} } = account;
  return (
    <div class="within fields" role="status">
      <p>
        Your new passkey does not work yet. To prove that you added it, run these commands on a computer within 10
        minutes. The login must use {issuer === '' ? 'your password' : 'single sign-on'}; a login with a code cannot
        approve a passkey.{issuer === '' && !hasPassword && ' Set a password above first.'}
      </p>
      <Copyable label="the login command" text={formatLoginCommand(loginTarget, issuer === '' ? user : undefined)} />
      <Copyable label="the approval command" text={`xylem passkeys approve ${code}`} />
    </div>
  );
}

async function addPasskey(): Promise<void> {
  if (session.value?.hasOnlyApps === true && !(await askToConfirm(APPROVAL_NEEDED))) return;
  // Fetch a new challenge, because the challenge loaded with the screen may have expired.
  const { user, passkeys, question } = await fetchOwnAccount();
  if (question === undefined) return;
  await changeCredential({ action: 'add-passkey', ...(await createPasskey(user, question, passkeys)) });
}
