import { useSignal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import { formatLabels, parseLabels, splitLabelList } from '@xylem/policy/labels';
import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { LabelTags } from '../sites/label-tags.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { fetchOwners, ManagedNotice } from '../ui/managed.tsx';
import { confirmLabelChange } from '../access-forms/preview.tsx';
import { reword } from '../ui/reword.ts';

interface LabelsProps {
  readonly machine: access.Machine;
  /** Called after the labels were changed. */
  readonly onChange: () => void;
}

/** Shows the trusted labels of a machine's site. Administrators can edit the labels of the site and of the nodes. */
export function MachineLabels({ machine, onChange }: LabelsProps) {
  const isEditing = useSignal(false);
  const labels = machine.labels?.labels ?? [];
  const isAdmin = session.value?.isAdmin === true;
  /**
   * The owner name under which `xylem apply` manages the labels. Empty if they are unmanaged, undefined while loading.
   */
  const owner = useSignal<string | undefined>(undefined);
  useEffect(() => {
    owner.value = undefined;
    if (!isAdmin) return;
    fetchOwners('Labels', machine.leaf).then(
      (owners) => (owner.value = owners.get(machine.leaf) ?? ''),
      () => (owner.value = ''),
    );
  }, [machine.leaf, isAdmin]);
  if (labels.length === 0 && !isAdmin) return null;
  return (
    <>
      <h2>Site labels</h2>
      <div class="card machine-labels">
        <p>{labels.length === 0 ? <span class="dim">This site has no labels.</span> : <LabelTags labels={labels} />}</p>
        {owner.value === '' && (
          <button type="button" aria-haspopup="dialog" onClick={() => (isEditing.value = true)}>
            Edit labels
          </button>
        )}
      </div>
      {owner.value && <ManagedNotice owner={owner.value}>To change the labels,</ManagedNotice>}
      {isEditing.value && (
        <LabelDialog machine={machine} onChange={onChange} onClose={() => (isEditing.value = false)} />
      )}
    </>
  );
}

/** Converts the text of a label field to `key=value` pairs. Throws a LabelError if a label is invalid. */
export function parseLabelField(text: string): string[] {
  return formatLabels(parseLabels(splitLabelList(text)));
}

function LabelDialog({ machine, onChange, onClose }: LabelsProps & { readonly onClose: () => void }) {
  const { leaf, labels: site } = machine;
  const load = (name: string): readonly string[] =>
    (name === '' ? site?.labels : site?.nodes.find((each) => each.node === name)?.labels) ?? [];
  /** The site or node being edited, with the labels that it had when it was chosen. */
  const target = useSignal({ node: '', before: load('') });
  const text = useSignal(load('').join(', '));
  const problem = useSignal('');
  const choose = (node: string): void => {
    target.value = { node, before: load(node) };
    text.value = load(node).join(', ');
  };
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    try {
      // Only the edits are sent, so that another administrator's change to a different key is not undone.
      const { node, before } = target.value;
      const after = parseLabelField(text.value);
      const set = after.filter((label) => !before.includes(label));
      const remove = before.filter((label) => !after.includes(label)).map((label) => label.replace(/=.*/, ''));
      if (!(await confirmLabelChange([leaf], { node, set, remove }))) return;
      await call(AdminService.updateLabels, { leaf, node, set, remove });
      onChange();
      onClose();
    } catch (error) {
      problem.value = errorMessage(error);
    }
  };
  return (
    <Dialog title="Edit labels" onClose={onClose}>
      <form class="fields" onSubmit={(event) => void submit(event)}>
        <label>
          Applies to
          <select value={target.value.node} onChange={({ currentTarget }) => choose(currentTarget.value)}>
            <option value="">Site {leaf} and all its nodes</option>
            {machine.nodes.map(({ name }) => (
              <option key={name} value={name}>
                Node {name}
              </option>
            ))}
          </select>
        </label>
        <Field
          label="Labels"
          value={text.value}
          onType={(typed) => (text.value = typed)}
          placeholder="e.g. env=prod, role=web"
          autofocus
        />
        <p class="dim">Policy rules select by these labels, so you will be asked to confirm any change of access.</p>
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
        <footer>
          <button type="submit" class="main">
            Save
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
