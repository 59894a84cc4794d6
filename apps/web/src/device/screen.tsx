import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { AccountForm } from '../account/form.tsx';
import { proveByPasskey } from '../mfa/requests.ts';
import { fetchSignInMethods } from '../session.ts';
import type { SignInMethods } from '../session.ts';
import { useAction } from '../ui/action.ts';
import { Field } from '../ui/field.tsx';
import { Logo } from '../ui/logo.tsx';
import { Problem } from '../ui/problem.tsx';
import { approveDevice, denyDevice, describeDevice, finishDeviceSignOn, startDeviceSignOn } from './api.ts';
import type { ApprovedDevice, WaitingDevice } from './api.ts';
import './device.css';

interface Review {
  readonly code: string;
  readonly device: WaitingDevice;
  readonly methods: SignInMethods;
}

type Step =
  | { readonly kind: 'code'; readonly problem?: unknown }
  | { readonly kind: 'finishing' }
  | ({ readonly kind: 'review' } & Review)
  | ({ readonly kind: 'approved' } & ApprovedDevice)
  | { readonly kind: 'denied' };

interface Stepping {
  readonly show: (step: Step) => void;
}

/** The page at which a user approves `xylem login` on another machine. It neither needs nor creates a session. */
export function DeviceScreen() {
  const step = useSignal<Step>({ kind: 'code' });
  const show = (next: Step): void => void (step.value = next);
  useEffect(() => {
    document.title = 'Approve a login · Xylem';
    const finishing = finishDeviceSignOn();
    if (finishing === undefined) return;
    show({ kind: 'finishing' });
    finishing.then(
      (approved) => show({ ...approved, kind: 'approved' }),
      (problem: unknown) => show({ kind: 'code', problem }),
    );
  }, []);
  return (
    <main class="sign-in invitation device">
      <section>
        <Logo />
        <CurrentStep current={step.value} show={show} />
      </section>
    </main>
  );
}

function CurrentStep({ current, show }: Stepping & { readonly current: Step }) {
  switch (current.kind) {
    case 'code':
      return <CodeForm problem={current.problem} show={show} />;
    case 'finishing':
      return <h1>Approving…</h1>;
    case 'review':
      return <ReviewForm {...current} show={show} />;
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

function CodeForm({ problem, show }: Stepping & { readonly problem: unknown }) {
  const review = async (code: string): Promise<void> => {
    const [device, methods] = await Promise.all([describeDevice(code), fetchSignInMethods().catch(() => ({}))]);
    show({ kind: 'review', code, device, methods });
  };
  return (
    <>
      <h1>Approve a login</h1>
      <Problem of={problem} />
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

function ReviewForm({ code, device, methods: { passkey, oidc }, show }: Stepping & Review) {
  const { error, run } = useAction();
  const approve = async (proof: object): Promise<void> =>
    show({ ...(await approveDevice(code, proof)), kind: 'approved' });
  const withPassword = (valueOf: (name: string) => string): Promise<void> =>
    approve({ user: valueOf('user').trim(), password: valueOf('password') });
  return (
    <>
      <h1>Approve this login?</h1>
      <DeviceDetails device={device} />
      <AccountForm verb="Approve with a password" onSubmit={withPassword}>
        <Field label="Name" name="user" defaultValue={device.user ?? ''} autocomplete="username" required />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
      </AccountForm>
      <div class="ways">
        {passkey !== undefined && 'PublicKeyCredential' in window && (
          <button type="button" onClick={() => run(() => proveByPasskey().then(approve))}>
            Approve with a passkey
          </button>
        )}
        {oidc !== undefined && (
          <button type="button" onClick={() => run(() => startDeviceSignOn(code))}>
            Approve with {new URL(oidc.issuer).host}
          </button>
        )}
        <button type="button" onClick={() => run(() => denyDevice(code).then(() => show({ kind: 'denied' })))}>
          Deny
        </button>
        <Problem of={error} isInForm />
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
