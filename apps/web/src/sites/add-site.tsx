import { useSignal } from '@preact/signals';
import { AdminService, admin } from '@xylem/wire/admin';
import { splitLabelList } from '@xylem/policy/labels';
import { confirmLabelChange } from '../access-forms/preview.tsx';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { SignedInInstallInstructions } from '../install/instructions.tsx';
import { sites } from '../live.ts';
import { Choice } from '../ui/choice.tsx';
import type { Option } from '../ui/choice.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { openModal } from '../ui/modal.ts';
import { State } from '../ui/state.tsx';
import type { Site } from './sites.ts';

const TTL_SECONDS = 3_600;

interface DialogProps {
  readonly onClose: () => void;
}

/** A join token, and the machines that its site had when it was created. */
interface Invitation {
  readonly site: string;
  readonly token: string;
  readonly earlier: readonly string[];
}

function findSite(name: string): Site | undefined {
  return sites.value?.find((site) => site.name === name);
}

async function invite(site: string, pairs: string[]): Promise<Invitation> {
  const earlier = findSite(site)?.machines.map(({ agent }) => agent) ?? [];
  const request = { role: admin.Role.ROLE_AGENT, leaf: site, name: '', ttlSeconds: TTL_SECONDS };
  const made = await call(AdminService.addToken, pairs.length === 0 ? request : { ...request, labels: { pairs } });
  if (pairs.length === 0 || made.labels !== undefined) return { site, token: made.token, earlier };
  await call(AdminService.removeToken, { fingerprint: made.fingerprint });
  throw new Error('This registry cannot apply labels. Upgrade it, or leave the labels empty.');
}

export function openAddDialog(what: 'site' | 'machine'): void {
  const Add = what === 'site' ? AddSiteDialog : AddMachineDialog;
  void openModal((done) => <Add onClose={() => done()} />);
}

/** Shows the join command for a new site and waits for its agent to connect. */
function AddSiteDialog({ onClose }: DialogProps) {
  const [name, labels, invitation] = [useSignal(''), useSignal(''), useSignal<Invitation | undefined>(undefined)];
  const submit = async (): Promise<void> => {
    const set = splitLabelList(labels.value);
    const question = { title: `Give ${name.value} these labels?`, verb: 'Continue' };
    if (set.length === 0 || (await confirmLabelChange([name.value], { node: '', set, remove: [] }, question)))
      invitation.value = await invite(name.value, set);
  };
  if (invitation.value !== undefined) return <JoinCommand {...invitation.value} onClose={onClose} />;
  return (
    <Dialog title="Add a site" onClose={onClose}>
      <AccountForm verb="Continue" onSubmit={submit}>
        <Field
          label="Site name"
          value={name.value}
          onType={(typed) => (name.value = typed.trim().toLowerCase())}
          placeholder="e.g. lisbon"
          required
          autofocus
        />
        <Field
          label="Labels (optional)"
          value={labels.value}
          onType={(typed) => (labels.value = typed)}
          placeholder="e.g. env=prod, region=eu"
        />
        {findSite(name.value) !== undefined && (
          <p class="remark" role="status">
            This site exists. The machine will join it, and the labels will apply to all of its machines.
          </p>
        )}
      </AccountForm>
    </Dialog>
  );
}

/** Like `AddSiteDialog`, for a further machine of an existing site. */
function AddMachineDialog({ onClose }: DialogProps) {
  const [name, invitation] = [useSignal(''), useSignal<Invitation | undefined>(undefined)];
  if (invitation.value !== undefined) return <JoinCommand {...invitation.value} onClose={onClose} />;
  const options = sites.value?.map((each): Option => [each.name, each.name]) ?? [];
  const labels = findSite(name.value)?.labels.join(', ');
  return (
    <Dialog title="Add a machine" onClose={onClose}>
      <AccountForm verb="Continue" onSubmit={async () => (invitation.value = await invite(name.value, []))}>
        <Choice label="Site" value={name.value} options={options} onChoose={(chosen) => (name.value = chosen)} />
        <p class="dim">
          Whoever may reach every node of this site{labels && `, or of its labels (${labels}),`} will also reach the new
          machine.
        </p>
      </AccountForm>
    </Dialog>
  );
}

function JoinCommand({ site, token, earlier, onClose }: Invitation & DialogProps) {
  const joined = findSite(site)?.machines.find(
    ({ agent, offline }) => offline === undefined && !earlier.includes(agent),
  );
  const isNewSite = earlier.length === 0;
  return (
    <Dialog title={isNewSite ? `Add ${site}` : `Add a machine to ${site}`} onClose={onClose}>
      <p class="dim">
        Run this on a machine at {site} that can reach the site's servers. The command works once and expires in an
        hour.
      </p>
      <Copyable label="the command" text={`echo ${token} | xylem join`} />
      <p class="dim">If xylem is not installed there yet, download it and join in one step.</p>
      <SignedInInstallInstructions joinToken={token} />
      <p role="status">
        {joined ? (
          <State mood="good">{isNewSite ? site : joined.agent} is online</State>
        ) : (
          <State mood="none">Waiting for {isNewSite ? site : 'the new machine'}…</State>
        )}
      </p>
    </Dialog>
  );
}
