import type { OwnAccount } from '../account/api.ts';
import { changeCredential } from '../account/form.tsx';
import { useAction } from '../ui/action.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Problem } from '../ui/problem.tsx';
import { formatDateTime } from '../ui/time.ts';
import { answerChallenge, showRecoveryCodes } from './dialog.tsx';

const REPLACEMENT = 'When you verify, the recovery codes that you have saved stop working, as does any earlier app.';
const RENEWAL = {
  title: 'Create new recovery codes?',
  verb: 'Create new codes',
  consequences: ['The recovery codes that you have saved stop working.'],
};

async function addTotp(): Promise<void> {
  const { mfaChallenge, mfa } = await changeCredential({ action: 'add-totp' });
  const note = mfa?.recoveryCodesLeft || mfa?.totpAddedAtMs ? REPLACEMENT : undefined;
  if (mfaChallenge !== undefined) await answerChallenge(mfaChallenge, undefined, note);
}

async function renewRecoveryCodes(): Promise<void> {
  const { recoveryCodes = [] } = await changeCredential({ action: 'new-recovery-codes' });
  await showRecoveryCodes(recoveryCodes);
}

export function SecondFactorCard({ account: { mfa, passkeys } }: { readonly account: OwnAccount }) {
  const { error, run } = useAction();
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
      <Problem of={error} />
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
              act={() => changeCredential({ action: 'remove-totp' })}
            />
          </li>
        )}
        {(hasTotp || passkeys.length > 0) && (
          <li>
            <b>Recovery codes</b>
            <span class="ports">{mfa.recoveryCodesLeft} left</span>
            <ConfirmButton confirmation={RENEWAL} name="recovery codes" act={renewRecoveryCodes} />
          </li>
        )}
      </ul>
    </section>
  );
}
