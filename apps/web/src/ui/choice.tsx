export type Option = readonly [value: string, text: string];

interface ChoiceProps {
  readonly label: string;
  readonly value: string;
  readonly options: readonly Option[];
  readonly onChoose: (value: string) => void;
  /** Makes the choice optional, and replaces the usual prompt. */
  readonly optionalPrompt?: string;
}

/** A choice, by default a required one. It shows a prompt while `value` is not among the options. */
export function Choice({ label, value, options, onChoose, optionalPrompt }: ChoiceProps) {
  const isChosen = options.some(([each]) => each === value);
  return (
    <label>
      {label}
      <select
        aria-label={label}
        required={optionalPrompt === undefined}
        value={isChosen ? value : ''}
        onChange={({ currentTarget }) => onChoose(currentTarget.value)}
      >
        {!isChosen && <option value="">{optionalPrompt ?? 'Choose…'}</option>}
        {options.map(([each, text]) => (
          <option key={each} value={each}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

interface TickProps {
  readonly label: string;
  readonly value: boolean;
  readonly disabled?: boolean;
  readonly onTick: (value: boolean) => void;
}

export function Tick({ label, value, onTick, ...rest }: TickProps) {
  return (
    <label class="tick">
      <input
        type="checkbox"
        checked={value}
        {...rest}
        onChange={({ currentTarget }) => onTick(currentTarget.checked)}
      />
      {label}
    </label>
  );
}
