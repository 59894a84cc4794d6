import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { AccountForm } from '../account/form.tsx';
import { Logo } from '../ui/logo.tsx';
import { Explanation } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import type { PasskeyPrompt } from './api.ts';
import { postMfaRequest, signWithPasskey } from './requests.ts';

interface PendingApproval {
  readonly user: string;
  readonly purpose: keyof typeof PURPOSES;
  readonly address: string;
  readonly startedAtMs: number;
  readonly passkey?: PasskeyPrompt;
  readonly acceptsCode?: boolean;
}

const PURPOSES = { login: 'log in', 'ssh-key': 'log in with an SSH key', session: 'reach a protected node' } as const;

/** The page at which a second factor approves a request from the CLI or the SSH gateway. It needs no session. */
export function ApprovalScreen() {
  // Pasting another link into the same tab changes only the URL fragment, so force a reload.
  useEffect(() => window.addEventListener('hashchange', () => location.reload()), []);
  const approval = location.hash.slice(1);
  const { value: pending, error } = useQuery([approval], () => postMfaRequest<PendingApproval>({ approval }), ONCE);
  const isApproved = useSignal(false);
  const approve = async (factor: object): Promise<void> => {
    await postMfaRequest({ approval, ...factor });
    isApproved.value = true;
  };
  const approveWithPasskey = async ({ passkey }: PendingApproval): Promise<void> => {
    if (passkey === undefined) throw new Error('This account has no passkey.');
    await approve({ passkey: await signWithPasskey(passkey) });
  };
  const request = pending.value;
  return (
    <main class="sign-in invitation">
      <section>
        <Logo />
        {error.value !== undefined && (
          <>
            <h1>This link cannot be used</h1>
            <p role="alert">
              <Explanation of={error.value} />
            </p>
          </>
        )}
        {isApproved.value && (
          <>
            <h1>Approved</h1>
            <p role="status">Return to your terminal. You can close this page.</p>
          </>
        )}
        {request !== undefined && !isApproved.value && (
          <>
            <h1>Approve this request?</h1>
            <div class="fields">
              <p>
                <b>{request.user}</b> asked to {PURPOSES[request.purpose]} from <b>{request.address}</b> at{' '}
                {new Date(request.startedAtMs).toLocaleTimeString()}.
              </p>
              <p class="dim">
                Approve only if your own computer has just shown you this link. If someone sent it to you, they have
                your credentials: close this page and tell an administrator.
              </p>
            </div>
            {(request.passkey !== undefined || request.acceptsCode !== true) && (
              <AccountForm verb="Approve with a passkey" onSubmit={() => approveWithPasskey(request)} />
            )}
            {request.acceptsCode === true && (
              <AccountForm verb="Approve with the code" onSubmit={(valueOf) => approve({ code: valueOf('code') })}>
                <label>
                  Code from your authenticator app
                  <input name="code" autocomplete="one-time-code" autocapitalize="none" required autofocus />
                </label>
              </AccountForm>
            )}
          </>
        )}
      </section>
    </main>
  );
}
