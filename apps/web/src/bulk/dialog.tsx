/** Labels or removes the selected sites, and shows what happened to each. */
import { useSignal } from '@preact/signals';
import { parseLabelKey, splitLabelList } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { confirmLabelChange } from '../access-forms/preview.tsx';
import { parseLabelField } from '../machines/labels.tsx';
import { formatCount } from '../sites/sites.ts';
import type { Site } from '../sites/sites.ts';
import { ConfirmDialog } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { fetchOwners } from '../ui/managed.tsx';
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

const NAMED_SITES = 12;

export function BulkActionDialog({ action, sites, onSuccess, onClose }: BulkActionProps) {
  const job = useSignal<BulkJob | undefined>(undefined);
  if (job.value !== undefined)
    return (
      <BulkProgress job={job.value} names={sites.map(({ name }) => name)} onSuccess={onSuccess} onClose={onClose} />
    );
  const Start = action === 'label' ? LabelForm : RemovalConfirmation;
  return <Start sites={sites} onClose={onClose} onStart={(started) => (job.value = started)} />;
}

function SiteNames({ sites }: Pick<BulkActionProps, 'sites'>) {
  const names = sites.slice(0, NAMED_SITES).map(({ name }) => name);
  const others = sites.length - names.length;
  return (
    <p class="site-names">
      {names.join(', ')}
      {others > 0 && ` and ${others.toLocaleString('en')} more`}
    </p>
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
      const owner = owners.get(leaf);
      if (owner !== undefined)
        throw new Error(`Its labels are managed in files (owner: ${owner}). Edit those files and run xylem apply.`);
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

async function removeSite(leaf: string): Promise<string> {
  const { rules, apps, published } = await call(AdminService.removeSite, { leaf, agent: '', checkOnly: false });
  const references = [...rules.map((rule) => `rule ${rule}`), ...apps, ...published];
  return references.length === 0 ? '' : `Removed, but still named by ${references.join(', ')}.`;
}

function RemovalConfirmation({ sites, onStart, onClose }: StartProps) {
  const machines = sites.flatMap((site) => site.machines);
  const online = machines.filter(({ offline }) => offline === undefined).length;
  const confirmation = {
    title: `Remove ${formatCount(sites.length, 'site')}?`,
    verb: 'Remove',
    warning: online === 0 ? undefined : `${formatCount(online, 'machine')} ${online === 1 ? 'is' : 'are'} online.`,
    details: <SiteNames sites={sites} />,
    consequences: [
      `This revokes ${formatCount(machines.length, 'machine')} and any site proxies, closes their connections, and deletes the sites' labels, unused join tokens, workload rules, published ports and share links. Nothing is deleted on the machines.`,
      'To undo this, someone must run xylem join on each machine with a new token.',
    ],
  };
  const start = (): void => onStart({ title: 'Remove sites', verb: 'Removed', act: removeSite });
  return <ConfirmDialog confirmation={confirmation} onAnswer={(isConfirmed) => (isConfirmed ? start() : onClose())} />;
}
