/** Labels or removes the selected sites, and shows what happened to each. */
import { useSignal } from '@preact/signals';
import { listFirst } from '@xylem/base';
import { parseLabelKey, splitLabelList } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { confirmLabelChange } from '../access-forms/preview.tsx';
import { sites as allSites } from '../live.ts';
import { parseLabelField } from '../machines/labels.tsx';
import { countNodes, formatCount, formatMachineName } from '../sites/sites.ts';
import type { Site } from '../sites/sites.ts';
import { ConfirmDialog } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { assertUnmanaged, fetchOwners } from '../ui/managed.tsx';
import { openModal } from '../ui/modal.ts';
import { BulkProgress } from './progress.tsx';
import type { BulkJob } from './progress.tsx';

export type BulkAction = 'label' | 'remove';

interface BulkActionProps {
  readonly action: BulkAction;
  readonly sites: readonly Site[];
  readonly onSuccess: (name: string) => void;
  readonly onClose: () => void;
}

interface StartProps extends Pick<BulkActionProps, 'sites' | 'onClose'> {
  readonly onStart: (job: BulkJob) => void;
}

const MAX_NAMES = 12;

export function openBulkAction(action: BulkAction, sites: readonly Site[], onSuccess: (name: string) => void): void {
  void openModal((done) => <BulkActionDialog {...{ action, sites, onSuccess }} onClose={() => done()} />);
}

function BulkActionDialog({ action, sites, onSuccess, onClose }: BulkActionProps) {
  const job = useSignal<BulkJob | undefined>(undefined);
  if (job.value !== undefined)
    return (
      <BulkProgress job={job.value} names={sites.map(({ name }) => name)} onSuccess={onSuccess} onClose={onClose} />
    );
  const Start = action === 'label' ? LabelForm : RemovalConfirmation;
  return <Start sites={sites} onClose={onClose} onStart={(started) => (job.value = started)} />;
}

/** Names the sites, and their nodes that the list's filters hide, because an action applies to whole sites. */
function SiteNames({ sites }: Pick<BulkActionProps, 'sites'>) {
  const shown = new Map(sites.map(({ name, nodes }) => [name, new Set(nodes.map((node) => node.name))]));
  const hidden = (allSites.value ?? []).flatMap(({ name: site, nodes }) =>
    nodes.flatMap((node) => (shown.get(site)?.has(node.name) === false ? { ...node, site } : [])),
  );
  const names = hidden.map(({ name, site, networkPorts }) => (networkPorts ? `${name} at ${site}` : `${name}.${site}`));
  return (
    <>
      <p class="site-names">{listFirst([...shown.keys()], MAX_NAMES)}</p>
      {hidden.length > 0 && (
        <p class="severe">
          This includes {countNodes(hidden)} that the filter hides: {listFirst(names, MAX_NAMES)}.
        </p>
      )}
    </>
  );
}

function LabelForm({ sites, onStart, onClose }: StartProps) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const set = parseLabelField(valueOf('set'));
    const remove = splitLabelList(valueOf('remove')).map(parseLabelKey);
    if (set.length + remove.length === 0) throw new Error('Enter a label to set, or a key to remove.');
    const both = remove.find((key) => set.some((label) => label.startsWith(`${key}=`)));
    if (both !== undefined) throw new Error(`The key ${both} is both set and removed. Enter it in one field only.`);
    const owners = await fetchOwners('Labels');
    const editable = sites.map(({ name }) => name).filter((name) => !owners.has(name));
    if (!(await confirmLabelChange(editable, { node: '', set, remove }))) return;
    const act = async (leaf: string): Promise<string> => {
      // Labels that are stored for a removed site would apply to the next site of that name.
      if (!allSites.value?.some(({ name }) => name === leaf)) throw new Error('The site has been removed.');
      await assertUnmanaged('Labels', leaf);
      return (await call(AdminService.updateLabels, { leaf, node: '', set, remove })).warnings.join('; ');
    };
    onStart({ title: 'Edit labels', verb: 'Updated', act });
  };
  return (
    <Dialog title={`Edit the labels of ${formatCount(sites.length, 'site')}`} onClose={onClose}>
      <SiteNames sites={sites} />
      <AccountForm verb="Apply" onSubmit={submit}>
        <Field label="Labels to set" name="set" placeholder="e.g. env=prod, role=web" autofocus />
        <Field label="Keys to remove" name="remove" placeholder="e.g. ring, cost center" />
        <p class="dim">
          Other labels stay. Policy rules select by labels, so you will be asked to confirm any change of access.
        </p>
      </AccountForm>
    </Dialog>
  );
}

/** @param reviewed The machines that the confirmation has counted. */
async function removeSite(leaf: string, reviewed: Site['machines']): Promise<string> {
  const joined = allSites.value
    ?.find(({ name }) => name === leaf)
    ?.machines.find(({ agent }) => !reviewed.some((each) => each.leaf === leaf && each.agent === agent));
  if (joined !== undefined) throw new Error(`Kept, because ${joined.agent} has joined it since you chose Remove.`);
  const { rules, apps, published } = await call(AdminService.removeSite, { leaf, agent: '', checkOnly: false });
  const references = [...rules.map((rule) => `rule ${rule}`), ...apps, ...published];
  return references.length === 0 ? '' : `Removed, but still named by ${references.join(', ')}.`;
}

function RemovalConfirmation({ sites, onStart, onClose }: StartProps) {
  const machines = sites.flatMap((site) => site.machines);
  const online = machines.filter(({ offline }) => offline === undefined).map(formatMachineName);
  const count = `${formatCount(online.length, 'machine')} ${online.length === 1 ? 'is' : 'are'}`;
  const confirmation = {
    title: `Remove ${formatCount(sites.length, 'site')}?`,
    verb: 'Remove',
    warning: online.length === 0 ? undefined : `${count} online: ${listFirst(online, MAX_NAMES)}.`,
    details: <SiteNames sites={sites} />,
    consequences: [
      `This revokes ${formatCount(machines.length, 'machine')} and any site proxies, closes their connections, and deletes the sites' labels, unused join tokens, workload rules, published ports and share links. Nothing is deleted on the machines.`,
      'To undo this, create a token for each machine with xylem tokens add --site SITE --name NAME, and run xylem join --name NAME there.',
    ],
  };
  const start = (): void =>
    onStart({ title: 'Remove sites', verb: 'Removed', act: (leaf) => removeSite(leaf, machines) });
  return <ConfirmDialog confirmation={confirmation} onAnswer={(isConfirmed) => (isConfirmed ? start() : onClose())} />;
}
