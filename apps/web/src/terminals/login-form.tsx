import { useSignal } from '@preact/signals';
import { NodeText } from './challenge-form.tsx';
import { rememberLogin } from './logins.ts';
import type { NodeCredentials } from './tab.ts';
import { Field } from '../ui/field.tsx';
import { Problem } from '../ui/problem.tsx';

interface LoginFormProps {
  /** Address of the SSH server, such as `web.berlin:22`. */
  readonly address: string;
  /** The suggested account name. */
  readonly login: string;
  /** Why the last credentials were rejected. */
  readonly problem: string;
  /** The node's login banner. */
  readonly banner?: string | undefined;
  readonly onLogin: (login: string, proof: NodeCredentials) => void;
}

/** Prompts for the account and credentials on a node. Only the account name is remembered. */
export function LoginForm({ address, login: proposed, problem, banner, onLogin }: LoginFormProps) {
  const isByKey = useSignal(false);
  const username = useSignal(proposed);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (!(event.currentTarget instanceof HTMLFormElement)) return;
    const form = event.currentTarget;
    const fieldValue = (name: string): string => form.querySelector<HTMLInputElement>(`[name=${name}]`)?.value ?? '';
    const login = username.value.trim();
    rememberLogin(address, login);
    const proof = isByKey.value
      ? ({ kind: 'key', key: fieldValue('key'), passphrase: fieldValue('passphrase') } as const)
      : ({ kind: 'password', password: fieldValue('password') } as const);
    onLogin(login, proof);
  };
  return (
    <form class="question" onSubmit={submit}>
      <h2>Log in to {address.replace(/:22$/, '')}</h2>
      <p class="dim">Enter an account on this node and its password or key, not your Xylem password.</p>
      <NodeText text={banner} />
      <Field
        label="SSH user name"
        name="login"
        value={username.value}
        onType={(typed) => (username.value = typed)}

        required
      />
      {isByKey.value ? <KeyFields /> : <PasswordField />}
      <Problem of={problem} isInForm />
      <footer>
        <button type="button" class="quiet" onClick={() => (isByKey.value = !isByKey.value)}>
          {isByKey.value ? 'Use a password' : 'Use a private key'}
        </button>
        <button type="submit" class="main">
          Connect
        </button>
      </footer>
    </form>
  );
}

function PasswordField() {
  return (
    <Field
      label="Password"
      name="password"
      type="password"

      placeholder="Leave empty to be prompted by the node"
      autofocus
    />
  );
}

function KeyFields() {
  const text = useSignal('');
  const read = async (file: File | undefined): Promise<void> => {
    if (file !== undefined) text.value = await file.text();
  };
  return (
    <>
      <label>
        Private key, pasted or from a file
        <textarea
          name="key"
          rows={4}
          value={text.value}
          placeholder="-----BEGIN OPENSSH PRIVATE KEY-----"
          spellcheck={false}
          required
        />
      </label>
      <input type="file" aria-label="Key file" onChange={({ currentTarget }) => void read(currentTarget.files?.[0])} />
      <Field label="Passphrase (optional)" name="passphrase" type="password" />
    </>
  );
}
