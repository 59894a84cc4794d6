import { useSignal } from '@preact/signals';
import { Icon } from './icon.tsx';

const SHOWN_MS = 1_500;

interface CopyableProps {
  readonly text: string;
  readonly label: string;
  /** Whether the button takes the focus when its dialog opens. Default true. */
  readonly autofocus?: boolean;
}

export function Copyable({ text, label, autofocus = true }: CopyableProps) {
  const isCopied = useSignal(false);
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    isCopied.value = true;
    setTimeout(() => (isCopied.value = false), SHOWN_MS);
  };
  return (
    <div class="copyable">
      <code tabIndex={0}>{text}</code>
      <button
        type="button"
        class="quiet"
        autofocus={autofocus}
        onClick={() => void copy()}
        aria-label={`Copy ${label}`}
      >
        <Icon name={isCopied.value ? 'check' : 'copy'} />
        <span aria-live="polite">{isCopied.value ? 'Copied' : 'Copy'}</span>
      </button>
    </div>
  );
}
