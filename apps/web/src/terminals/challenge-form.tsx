import { useEffect, useRef } from 'preact/hooks';
import type { NodeChallenge } from '@xylem/ssh/proxy/terminals/messages';
import { Problem } from '../ui/problem.tsx';
import './login.css';

interface ChallengeFormProps {
  /** Address of the SSH server, such as `web.berlin:22`. */
  readonly address: string;
  readonly challenge: NodeChallenge;
  readonly banner: string | undefined;
  readonly onAnswer: (answers: readonly string[]) => void;
}

/** Shows one round of a node's login prompts, such as a one-time code or a new password. */
export function ChallengeForm({ address, challenge, banner, onAnswer }: ChallengeFormProps) {
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    form.current?.reset();
    form.current?.querySelector('input')?.focus();
  }, [challenge]);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    onAnswer(Array.from(form.current?.querySelectorAll('input') ?? [], ({ value }) => value));
  };
  return (
    <form ref={form} class="question" onSubmit={submit}>
      <h2>Log in to {address.replace(/:22$/, '')}</h2>
      <p class="dim">These prompts come from the node. Do not enter your Xylem password.</p>
      <NodeText text={banner} />
      <NodeText text={`${challenge.name}\n${challenge.instruction}`} />
      {challenge.prompts.map(({ text, isEchoed }, index) => (
        <label key={index} class="node-prompt">
          {text.trim().replace(/:$/, '') || 'Answer'}
          <input {...(!isEchoed && { type: 'password' })} autocomplete="off" autocapitalize="none" spellcheck={false} />
        </label>
      ))}
      <Problem of={challenge.problem} isInForm />
      <footer>
        <button type="submit" class="main">
          Continue
        </button>
      </footer>
    </form>
  );
}

/** Shows a banner or an instruction from a node as plain text. */
export function NodeText({ text = '' }: { readonly text: string | undefined }) {
  if (text.trim() === '') return null;
  return (
    <pre class="node-text" tabIndex={0}>
      {text.replace(/^[\r\n]+/, '').trimEnd()}
    </pre>
  );
}
