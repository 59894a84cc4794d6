import { useSignal } from '@preact/signals';
import { formatLabels, parseLabels, splitLabelList } from '@xylem/policy/labels';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { LabelTags } from '../sites/label-tags.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { assertUnmanaged, fetchOwners, ManagedNotice } from '../ui/managed.tsx';
import { confirmLabelChange } from '../access-forms/preview.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { diffLabels, listConflicts } from './label-edit.ts';

/** Shows the trusted labels of a machine's site. Administrators can edit the labels of the site and of the nodes. */
export function MachineLabels({ machine }: { readonly machine: access.Machine }) {
  const isEditing = useSignal(false);
  const labels = machine.labels?.labels ?? [];
  const isAdmin = session.value?.isAdmin === true;
  const owners = useQuery([isAdmin], async () => (isAdmin ? fetchOwners('Labels', machine.leaf) : undefined), ONCE);
  const owner = owners.value.value?.get(machine.leaf);
  if (labels.length === 0 && !isAdmin) return null;
  return (
    <>
      <h2>Site labels</h2>
      <div class="card machine-labels">
        <p>{labels.length === 0 ? <span class="dim">This site has no labels.</span> : <LabelTags labels={labels} />}</p>
        {owners.value.value !== undefined && owner === undefined && (
          <button type="button" aria-haspopup="dialog" onClick={() => (isEditing.value = true)}>
            Edit labels
          </button>
        )}
      </div>
      {owner && <ManagedNotice owner={owner}>To change the labels,</ManagedNotice>}
      {isEditing.value && <LabelDialog machine={machine} onClose={() => (isEditing.value = false)} />}
    </>
  );
}

/** Converts the text of a label field to `key=value` pairs. Throws a LabelError if a label is invalid. */
export function parseLabelField(text: string): string[] {
  return formatLabels(parseLabels(splitLabelList(text)));
}

/** Returns the labels of a node, or of the site if `node` is empty. */
function readLabels(site: access.SiteLabels | undefined, node: string): readonly string[] {
  return (node === '' ? site?.labels : site?.nodes.find((each) => each.node === node)?.labels) ?? [];
}

function LabelDialog({ machine, onClose }: { readonly machine: access.Machine; readonly onClose: () => void }) {
  const { leaf, agent, labels: site } = machine;
  /** The site or node being edited, with the labels that it had when it was chosen. */
  const target = useSignal({ node: '', before: readLabels(site, '') });
  const text = useSignal(target.value.before.join(', '));
  const choose = (node: string, before = readLabels(site, node)): void => {
    target.value = { node, before };
    text.value = before.join(', ');
  };
  const submit = async (): Promise<void> => {
    const [{ node, before }, after] = [target.value, parseLabelField(text.value)];
    const change = { node, ...diffLabels(before, after) };
    await assertUnmanaged('Labels', leaf);
    if (!(await confirmLabelChange([leaf], change))) return;
    const now = readLabels((await call(AccessService.getMachine, { leaf, agent })).machine?.labels, node);
    const conflicts = listConflicts(before, after, now).join(' and ');
    if (conflicts !== '') {
      choose(node, now);
      throw new Error(`Nothing was saved, because someone else has ${conflicts}. The field shows the current labels.`);
    }
    await call(AdminService.updateLabels, { leaf, ...change });
    onClose();
  };
  return (
    <Dialog title="Edit labels" onClose={onClose}>
      <AccountForm verb="Save" onSubmit={submit}>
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
      </AccountForm>
    </Dialog>
  );
}
