import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useId } from 'preact/hooks';

type InputProps = Pick<
  JSX.IntrinsicElements['input'],
  'name' | 'value' | 'defaultValue' | 'autocomplete' | 'readOnly' | 'style' | 'required' | 'autofocus'
>;

interface FieldProps extends InputProps {
  readonly label: string;
  readonly onType?: (value: string) => void;
  readonly type?: 'password' | 'date';
  /** Values that the browser offers while the user types. */
  readonly suggestions?: readonly string[];
  readonly placeholder?: string;
  /** An example value, shown as the placeholder only on focus. Otherwise it could be mistaken for an active filter. */
  readonly example?: string | undefined;
}

/** A single-line input for names, addresses and passwords. */
export function Field({ label, onType, placeholder, example, suggestions, ...rest }: FieldProps) {
  const listId = useId();
  const isFocused = useSignal(false);
  return (
    <label>
      {label}
      <input
        placeholder={example !== undefined && isFocused.value ? `e.g. ${example}` : placeholder}
        onFocus={() => (isFocused.value = true)}
        onBlur={() => (isFocused.value = false)}
        onInput={({ currentTarget }) => onType?.(currentTarget.value)}
        autocapitalize="none"
        autocomplete="off"
        spellcheck={false}
        {...({ ...rest, list: suggestions && listId } as JSX.IntrinsicElements['input'])}
      />
      {suggestions && (
        <datalist id={listId}>
          {suggestions.map((each) => (
            <option key={each} value={each} />
          ))}
        </datalist>
      )}
    </label>
  );
}
