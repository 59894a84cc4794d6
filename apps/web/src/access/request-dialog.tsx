import { useSignal } from '@preact/signals';
import { splitLabelList } from '@xylem/policy/labels';
import { AccountForm } from '../account/form.tsx';
import { linkToRequest, navigate, page } from '../route.ts';
import { Choice } from '../ui/choice.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import type { RequestList } from './request.ts';
import { accessSummary, postAccessCommand } from './summary.ts';

const SCOPES = { nodes: 'Nodes', labels: 'Labels', rule: 'Rule' } as const;
type Scope = keyof typeof SCOPES;

/** The form for a new access request. `target` prefills the node field, and may be empty. */
export function RequestDialog({ target, onClose }: { readonly target: string; readonly onClose: () => void }) {
  const { requestable, rules } = accessSummary.value;
  const [scope, text] = [useSignal<Scope>('nodes'), useSignal(target)];
  const choose = (chosen: Scope): void => {
    scope.value = chosen;
    text.value = { nodes: target, labels: '', rule: rules[0]?.name ?? '' }[chosen];
  };
  const { maxDuration } = (scope.value === 'rule' ? rules : requestable).find(({ name }) => name === text.value) ?? {};
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const terms = { duration: valueOf('duration'), reason: valueOf('reason') };
    const command = { action: 'request', ...readScope(scope.value, text.value), ...terms };
    const startedOn = page.peek();
    const withWarning = (await postAccessCommand<RequestList>(command)).requests.find(({ warning }) => warning);
    if (page.peek() !== startedOn) return;
    onClose();
    // Go to the request's page, because the list of requests does not show warnings.
    if (withWarning !== undefined) navigate(linkToRequest(withWarning.id));
  };
  // Suggest one hour, or the maximum duration if that is shorter. A duration under one hour contains no `d` or `h`.
  const suggested = maxDuration === undefined || /[dh]/.test(maxDuration) ? '1h' : maxDuration;
  return (
    <Dialog title="Request access" onClose={onClose}>
      <AccountForm verb="Send request" onSubmit={submit}>
        {rules.length > 0 && (
          <div class="access-scopes" role="group" aria-label="Request by">
            {(['nodes', 'labels', 'rule'] as const).map((each) => (
              <button key={each} type="button" aria-pressed={each === scope.value} onClick={() => choose(each)}>
                {SCOPES[each]}
              </button>
            ))}
          </div>
        )}
        <ScopeField
          scope={scope.value}
          text={text.value}
          onInput={(typed) => (text.value = typed)}
          hasFocus={target === ''}
        />
        <label>
          Duration{maxDuration !== undefined && ` (at most ${maxDuration})`}
          <input name="duration" defaultValue={suggested} placeholder="e.g. 30m or 2h" autocapitalize="none" required />
        </label>
        <label>
          Reason
          <input name="reason" maxLength={500} autocomplete="off" required autofocus={target !== ''} />
        </label>
      </AccountForm>
    </Dialog>
  );
}

function readScope(scope: Scope, text: string): object {
  if (scope === 'rule') return { wholeRule: true, rule: text };
  const words = text.split(/[\s,]+/).filter((word) => word !== '');
  if (scope === 'labels') return { labels: splitLabelList(text) };
  return { targets: words };
}

interface ScopeFieldProps {
  readonly scope: Scope;
  readonly text: string;
  readonly hasFocus: boolean;
  readonly onInput: (text: string) => void;
}

function ScopeField({ scope, text, hasFocus, onInput }: ScopeFieldProps) {
  const { requestable, rules } = accessSummary.value;
  if (scope === 'rule') {
    const options = rules.map(({ name, labels }) => [name, labels === '' ? name : `${name} (${labels})`] as const);
    return <Choice label="Everything that this rule covers" value={text} options={options} onChoose={onInput} />;
  }
  const known = new Set(requestable.flatMap(({ name, labels }) => (scope === 'nodes' ? name : labels)));
  // Choosing a suggestion replaces the whole input, so prefix each suggestion with the words already completed.
  const earlier = text.replace(/[^\s,]*$/, '');
  return (
    <Field
      label={scope === 'nodes' ? 'Nodes or apps, separated by spaces' : 'Every node with all of these labels'}
      value={text}
      onType={onInput}
      suggestions={[...known].map((word) => earlier + word)}
      placeholder={scope === 'nodes' ? 'e.g. web.berlin db.berlin:5432' : 'e.g. env=prod, role=db'}
      required
      autofocus={hasFocus}
    />
  );
}
