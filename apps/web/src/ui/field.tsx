interface FieldProps {
  readonly label: string;
  readonly value: string;
  readonly onType: (value: string) => void;
  readonly type?: 'password';
  readonly placeholder?: string;
  readonly autocomplete?: 'new-password';
  readonly readOnly?: boolean;
  readonly style?: Readonly<Record<string, string>>;
  readonly required?: boolean;
  readonly autofocus?: boolean;
}

/** A single-line input for names, addresses and passwords. */
export function Field({ label, value, onType, ...rest }: FieldProps) {
  return (
    <label>
      {label}
      <input
        value={value}
        onInput={({ currentTarget }) => onType(currentTarget.value)}
        autocapitalize="none"
        autocomplete="off"
        spellcheck={false}
        {...rest}
      />
    </label>
  );
}
