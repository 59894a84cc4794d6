/**
 * Shows the CLI command for a change that the web UI is not allowed to make. If the web UI could make the change, a
 * compromised root proxy that serves the UI could make it in the user's name.
 */
import { useSignal } from '@preact/signals';
import { changeCount } from '../changes.ts';
import { Tick } from '../ui/choice.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { Icon } from '../ui/icon.tsx';
import { openModal } from '../ui/modal.ts';
import { Explanation } from '../ui/problem.tsx';
import '../ui/page.css';

interface CommandField {
  readonly name: string;
  readonly label: string;
  readonly initial?: string;
  readonly placeholder?: string;
  /** The command is shown only once every required field is filled in. */
  readonly isRequired?: boolean;
  /** Renders the field as a checkbox, whose value is `on` or an empty string. */
  readonly isCheckbox?: boolean;
}

export interface CommandRecipe {
  readonly title: string;
  /** What the command does, and where to run it. */
  readonly explanation: string;
  readonly fields?: readonly CommandField[];
  /** Builds the command. Throws an Error with a message for the user if the values are invalid. */
  readonly format: (valueOf: (name: string) => string) => string;
}

interface CommandButtonProps {
  readonly label: string;
  /** For a button in a table row, the name of the row's item. It is added to the label for screen readers. */
  readonly name?: string;
  readonly recipe: CommandRecipe;
}

export function CommandButton({ label, name, recipe }: CommandButtonProps) {
  const open = async (): Promise<void> => {
    await openModal((done) => <CommandDialog recipe={recipe} onClose={() => done()} />);
    // The user may have run the command.
    changeCount.value += 1;
  };
  return (
    <button type="button" aria-haspopup="dialog" aria-label={name && `${label}: ${name}`} onClick={() => void open()}>
      {name === undefined && <Icon name="terminal" />}
      {label}
    </button>
  );
}

function CommandDialog({ recipe, onClose }: { readonly recipe: CommandRecipe; readonly onClose: () => void }) {
  const { title, explanation, fields = [] } = recipe;
  const values = useSignal(Object.fromEntries(fields.map(({ name, initial = '' }) => [name, initial])));
  const set = (name: string, value: string): void => void (values.value = { ...values.value, [name]: value });
  return (
    <Dialog title={title} onClose={onClose}>
      <div class="fields command-form">
        <p>
          <b>This dialog only builds a command for you to run.</b> The web UI cannot make this change, because a
          compromised server could then make it in your name.
        </p>
        {fields.map(({ name, label, placeholder = '', isRequired = false, isCheckbox }, index) =>
          isCheckbox ? (
            <Tick
              key={name}
              label={label}
              value={values.value[name] !== ''}
              onTick={(isOn) => set(name, isOn ? 'on' : '')}
            />
          ) : (
            <Field
              key={name}
              label={label}
              value={values.value[name] ?? ''}
              onType={(typed) => set(name, typed)}
              placeholder={placeholder}
              required={isRequired}
              autofocus={index === 0}
            />
          ),
        )}
        <p class="dim">{explanation}</p>
        <Command recipe={recipe} valueOf={(name) => values.value[name]?.trim() ?? ''} />
      </div>
    </Dialog>
  );
}

function Command({ recipe, valueOf }: { readonly recipe: CommandRecipe; readonly valueOf: (name: string) => string }) {
  const missing = recipe.fields?.find(({ name, isRequired }) => isRequired && valueOf(name) === '');
  if (missing !== undefined) return <p class="command-pending">Fill in “{missing.label}” to see the command.</p>;
  try {
    return <Copyable label="the command" text={recipe.format(valueOf)} autofocus={recipe.fields === undefined} />;
  } catch (error) {
    return (
      <p class="command-pending bad" role="alert">
        <Explanation of={error} />
      </p>
    );
  }
}
