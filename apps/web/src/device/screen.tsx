import { signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { AccountForm } from '../account/form.tsx';
import { fetchSignInMethods } from '../session.ts';
import type { SignInMethods } from '../session.ts';
import { Logo } from '../ui/logo.tsx';
import { reword } from '../ui/reword.ts';
import {
  approveDevice,
  approveDeviceWithPasskey,
  denyDevice,
  describeDevice,
  finishDeviceSignOn,
  startDeviceSignOn,
} from './api.ts';
import type { ApprovedDevice, WaitingDevice } from './api.ts';
import './device.css';

interface Review {
  readonly code: string;
  readonly device: WaitingDevice;
  readonly methods: SignInMethods;
}

type Step =
  | { readonly kind: 'code'; readonly problem?: string }
  | { readonly kind: 'finishing' }
  | ({ readonly kind: 'review' } & Review)
  | ({ readonly kind: 'approved' } & ApprovedDevice)
  | { readonly kind: 'denied' };

const step = signal<Step>({ kind: 'code' });

function showApproved(approved: ApprovedDevice): void {
  step.value = { ...approved, kind: 'approved' };
}

/** The page at which a user approves `xylem login` on another machine. It neither needs nor creates a session. */
export function DeviceScreen() {
  useEffect(() => {
    document.title = 'Approve a login · Xylem';
    const finishing = finishDeviceSignOn();
    if (finishing === undefined) return;
    step.value = { kind: 'finishing' };
    finishing.then(showApproved, (error: unknown) => (step.value = { kind: 'code', problem: errorMessage(error) }));
  }, []);
  return (
    <main class="sign-in invitation device">
      <section>
        <Logo />
        <CurrentStep current={step.value} />
      </section>
    </main>
  );
}

function CurrentStep({ current }: { readonly current: Step }) {
  switch (current.kind) {
    case 'code':
      return <CodeForm problem={current.problem} />;
    case 'finishing':
      return <h1>Approving…</h1>;
    case 'review':
      return <ReviewForm {...current} />;
    case 'approved':
      return (
        <>
          <h1>Login approved</h1>
          <p role="status">
            <b>{current.machine}</b> is now logged in as <b>{current.user}</b>. Return to your terminal. You can close
            this page.
          </p>
          <p class="dim">
            If this was a mistake, end the login under{' '}
            <a href="/account" target="_self">
              Your account
            </a>
            .
          </p>
        </>
      );
    case 'denied':
      return (
        <>
          <h1>Login denied</h1>
          <p role="status">The machine was not logged in, and the code no longer works.</p>
        </>
      );
  }
}

async function review(code: string): Promise<void> {
  const [device, methods] = await Promise.all([describeDevice(code), fetchSignInMethods().catch(() => ({}))]);
  step.value = { kind: 'review', code, device, methods };
}

function CodeForm({ problem }: { readonly problem: string | undefined }) {
  return (
    <>
      <h1>Approve a login</h1>
      {problem !== undefined && (
        <p class="problem" role="alert">
          {reword(problem)}
        </p>
      )}
      <AccountForm verb="Continue" onSubmit={(valueOf) => review(valueOf('code'))}>
        <label>
          Code shown in your terminal
          <input
            name="code"
            placeholder="XXXX-XXXX"
            maxLength={16}
            autocomplete="off"
            autocapitalize="characters"
            spellcheck={false}
            required
            autofocus
          />
        </label>
        <p class="dim">Enter a code only if you ran xylem login yourself. Never enter a code that someone sent you.</p>
      </AccountForm>
    </>
  );
}

function ReviewForm({ code, device, methods: { passkey, oidc } }: Review) {
  const problem = useSignal('');
  const run = (action: () => Promise<void>): void => {
    problem.value = '';
    action().catch((error: unknown) => (problem.value = errorMessage(error)));
  };
  const withPassword = async (valueOf: (name: string) => string): Promise<void> =>
    showApproved(await approveDevice(code, { user: valueOf('user').trim(), password: valueOf('password') }));
  const deny = async (): Promise<void> => {
    await denyDevice(code);
    step.value = { kind: 'denied' };
  };
  return (
    <>
      <h1>Approve this login?</h1>
      <DeviceDetails device={device} />
      <AccountForm verb="Approve with a password" onSubmit={withPassword}>
        <label>
          Name
          <input name="user" defaultValue={device.user ?? ''} autocomplete="username" autocapitalize="none" required />
        </label>
        <label>
          Password
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
      </AccountForm>
      <div class="ways">
        {passkey !== undefined && 'PublicKeyCredential' in window && (
          <button type="button" onClick={() => run(() => approveDeviceWithPasskey(code).then(showApproved))}>
            Approve with a passkey
          </button>
        )}
        {oidc !== undefined && (
          <button type="button" onClick={() => run(() => startDeviceSignOn(code))}>
            Approve with {new URL(oidc.issuer).host}
          </button>
        )}
        <button type="button" onClick={() => run(deny)}>
          Deny
        </button>
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
      </div>
    </>
  );
}

function DeviceDetails({ device }: { readonly device: WaitingDevice }) {
  return (
    <>
      <dl>
        <dt>Machine</dt>
        <dd>
          <b>{device.machine}</b> ({device.system})
        </dd>
        <dt>Local account</dt>
        <dd>{device.account}</dd>
        <dt>IP address</dt>
        <dd>
          {device.address},{' '}
          {device.isSameNetwork ? 'the same network as this browser' : <b>not this browser's network</b>}
        </dd>
        <dt>Requested</dt>
        <dd>{new Date(device.startedAtMs).toLocaleTimeString()}</dd>
      </dl>
      <p>
        Whoever controls that machine gets all of your access. A machine chooses its own name, so approve only if you
        started this login yourself.
      </p>
    </>
  );
}
