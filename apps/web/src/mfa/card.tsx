import { ownAccount } from '../account/api.ts';
import type { OwnAccount } from '../account/api.ts';
import { changeCredential } from '../account/form.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { formatDateTime } from '../ui/time.ts';
import { answerChallenge, showRecoveryCodes } from './dialog.tsx';

async function addTotp(): Promise<void> {
  const { mfaChallenge } = await changeCredential({ action: 'add-totp' });
  if (mfaChallenge !== undefined) await answerChallenge(mfaChallenge);
}

async function renewRecoveryCodes(): Promise<void> {
  await showRecoveryCodes((await changeCredential({ action: 'new-recovery-codes' })).recoveryCodes ?? []);
}

async function removeTotp(): Promise<void> {
  await changeCredential({ action: 'remove-totp' });
}

/** Runs a change and ignores its rejection, because the error is already displayed above the card. */
function run(change: () => Promise<void>): void {
  ownAccount.change(change).catch(() => undefined);
}

export function SecondFactorCard({ account: { mfa, passkeys } }: { readonly account: OwnAccount }) {
  if (mfa === undefined) return null;
  const hasTotp = mfa.totpAddedAtMs > 0;
  const next =
    mfa.isRequired && passkeys.length === 0
      ? 'You must set up a new one the next time you sign in.'
      : 'You can add one again.';
  const consequences = [`The app’s codes and your recovery codes stop working. ${next}`];
  return (
    <section class="card" aria-labelledby="second-factor">
      <header>
        <h2 id="second-factor">Second factor</h2>
        <span class="end">
          <button type="button" onClick={() => run(addTotp)}>
            {hasTotp ? 'Replace authenticator app' : 'Add an authenticator app'}
          </button>
        </span>
      </header>
      {!hasTotp && (
        <p class="within">
          An authenticator app protects your password with a code that changes every 30 seconds. A passkey also counts
          as a second factor.{mfa.isRequired && ' The policy requires you to have an authenticator app or a passkey.'}
        </p>
      )}
      <ul class="rows">
        {hasTotp && (
          <li>
            <b>Authenticator app</b>
            <span class="ports">added {formatDateTime(mfa.totpAddedAtMs)}</span>
            <ConfirmButton
              confirmation={{ title: 'Remove the authenticator app?', verb: 'Remove', consequences }}
              name="the authenticator app"
              act={() => ownAccount.change(removeTotp)}
            />
          </li>
        )}
        {(hasTotp || passkeys.length > 0) && (
          <li>
            <b>Recovery codes</b>
            <span class="ports">{mfa.recoveryCodesLeft} left</span>
            <button type="button" onClick={() => run(renewRecoveryCodes)}>
              Create new codes
            </button>
          </li>
        )}
      </ul>
    </section>
  );
}
