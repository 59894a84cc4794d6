import { AccountForm } from '../account/form.tsx';
import { changeCount } from '../changes.ts';
import { RequestFailedError, apiRequest, startSingleSignOn } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Copyable } from '../ui/copy.tsx';
import { Field } from '../ui/field.tsx';
import { Problem } from '../ui/problem.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import type { FactorChallenge, FactorResult } from './api.ts';
import { postMfaRequest, signWithPasskey } from './requests.ts';

type SendAnswer = (answer: object) => Promise<FactorResult>;

/** Width in modules of the quiet zone that scanners need around a QR code. */
const QR_MARGIN = 4;
const CANCELLED = 'A second factor is required, and none was given.';
/** The verification in progress. Concurrent requests that need a second factor share one dialog. */
let verifying: Promise<void> | undefined;

/** Verifies a second factor again for the current session. Rejects if the user cancels. */
export function verifySession(): Promise<void> {
  verifying ??= apiRequest('POST', '/api/mfa/start')
    .then(
      async (response) => answerChallenge((await response.json()) as FactorChallenge),
      (error: unknown) => {
        if (error instanceof RequestFailedError && error.code === 'mfa-reauthenticate') return offerSingleSignOn();
        throw error;
      },
    )
    .finally(() => (verifying = undefined));
  return verifying;
}

/**
 * Offers to verify the second factor again at the OpenID provider. Accepting navigates away from the page, so the
 * promise settles only if the user cancels.
 */
async function offerSingleSignOn(): Promise<never> {
  await showDialog('Verify your identity', () => (
    <AccountForm verb="Sign in again" onSubmit={() => startSingleSignOn({ reauthenticate: true })}>
      <p>Your single sign-on provider must verify your second factor again. You will return to this page.</p>
    </AccountForm>
  ));
  throw new Error(CANCELLED);
}

/**
 * Prompts for a second factor until `send` accepts an answer, then shows any new recovery codes. Rejects if the user
 * cancels.
 */
export async function answerChallenge(
  challenge: FactorChallenge,
  send: SendAnswer = postMfaRequest,
  note?: string,
): Promise<void> {
  const title = challenge.enrolment === undefined ? 'Verify your identity' : 'Set up an authenticator app';
  const result = await showDialog<FactorResult>(title, (done) => (
    <>
      {note !== undefined && <p>{note}</p>}
      <ChallengeForm
        challenge={challenge}
        send={async (answer) => done(await send({ ticket: challenge.ticket, ...answer }))}
      />
    </>
  ));
  if (result === undefined) throw new Error(challenge.enrolment ? 'The authenticator app was not set up.' : CANCELLED);
  // An answer adds an app or uses up a recovery code, and the account page shows both.
  changeCount.value += 1;
  if (result.recoveryCodes !== undefined) await showRecoveryCodes(result.recoveryCodes);
}

export async function showRecoveryCodes(codes: readonly string[]): Promise<void> {
  const content = (done: (value: true) => void) => (
    <div class="fields">
      <p>Each code works once in place of your second factor. Store them safely, because they are not shown again.</p>
      <Copyable label="the recovery codes" text={codes.join('\n')} />
      <footer>
        <button type="button" class="main" onClick={() => done(true)}>
          I have saved them
        </button>
      </footer>
    </div>
  );
  await showDialog('Save your recovery codes', content, { outlivesPage: true });
}

interface ChallengeFormProps {
  readonly challenge: FactorChallenge;
  readonly send: (answer: object) => Promise<void>;
}

function ChallengeForm({ challenge: { hasTotp, hasRecoveryCodes, passkey, enrolment }, send }: ChallengeFormProps) {
  const { error, run } = useAction();
  const codeLabel = hasTotp ? 'Code from your authenticator app' : 'Recovery code';
  const withPasskey = async (): Promise<void> => passkey && send({ passkey: await signWithPasskey(passkey) });
  return (
    <>
      {passkey !== undefined && (
        <div class="fields">
          <button type="button" class={hasTotp ? '' : 'main'} onClick={() => run(withPasskey)}>
            Verify with a passkey
          </button>
          <Problem of={error} />
        </div>
      )}
      {(hasTotp || hasRecoveryCodes) && (
        <AccountForm verb="Verify" onSubmit={(valueOf) => send({ code: valueOf('code') })}>
          {enrolment !== undefined && <Enrolment {...enrolment} />}
          <Field label={codeLabel} name="code" autocomplete="one-time-code" required autofocus />
          {hasTotp && hasRecoveryCodes && <p class="dim">Lost your device? Enter a recovery code instead.</p>}
        </AccountForm>
      )}
    </>
  );
}

function Enrolment({ secret, uri, qr }: NonNullable<FactorChallenge['enrolment']>) {
  const size = qr.length + 2 * QR_MARGIN;
  const modules = qr.flatMap((row, y) =>
    Array.from(row, (bit, x) => (bit === '1' ? `M${x + QR_MARGIN} ${y + QR_MARGIN}h1v1h-1z` : '')),
  );
  return (
    <>
      <p>
        Scan this QR code with an authenticator app, <a href={uri}>open it on this device</a>, or type the key below.
      </p>
      <svg
        role="img"
        aria-label="QR code"
        viewBox={`0 0 ${size} ${size}`}
        shape-rendering="crispEdges"
        style={{ width: '13rem', height: '13rem', margin: '0 auto' }}
      >
        <rect width={size} height={size} fill="#fff" />
        <path d={modules.join('')} fill="#000" />
      </svg>
      <Copyable label="the key" text={secret} autofocus={false} />
    </>
  );
}
