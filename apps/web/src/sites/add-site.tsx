import { useSignal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import { AdminService, admin } from '@xylem/wire/admin';
import { splitLabelList } from '@xylem/policy/labels';
import { call } from '../calls.ts';
import { SignedInInstallInstructions } from '../install/instructions.tsx';
import { sites } from '../live.ts';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { State } from '../ui/state.tsx';

const TTL_SECONDS = 3_600;

/** Shows the join command for a new site and waits for its agent to connect. */
export function AddSiteDialog({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const labels = useSignal('');
  const token = useSignal('');
  const problem = useSignal('');
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    try {
      const request = { role: admin.Role.ROLE_AGENT, leaf: name.value, name: '', ttlSeconds: TTL_SECONDS };
      const pairs = splitLabelList(labels.value);
      const made = await call(AdminService.addToken, pairs.length === 0 ? request : { ...request, labels: { pairs } });
      if (pairs.length > 0 && made.labels === undefined) {
        await call(AdminService.removeToken, { fingerprint: made.fingerprint });
        throw new Error('This registry cannot apply labels. Upgrade it, or leave the labels empty.');
      }
      token.value = made.token;
    } catch (error) {
      problem.value = errorMessage(error);
    }
  };
  if (token.value !== '') return <JoinCommand site={name.value} token={token.value} onClose={onClose} />;
  return (
    <Dialog title="Add a site" onClose={onClose}>
      <form class="fields" onSubmit={(event) => void submit(event)}>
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
        <p class="problem" role="alert">
          {problem}
        </p>
        <footer>
          <button type="submit" class="main">
            Continue
          </button>
        </footer>
      </form>
    </Dialog>
  );
}

interface JoinCommandProps {
  readonly site: string;
  readonly token: string;
  readonly onClose: () => void;
}

function JoinCommand({ site, token, onClose }: JoinCommandProps) {
  const isOnline = sites.value?.some(({ name, held }) => name === site && held > 0) === true;
  return (
    <Dialog title={`Add ${site}`} onClose={onClose}>
      <p class="dim">
        Run this on a machine at {site} that can reach the site's servers. The command works once and expires in an
        hour.
      </p>
      <Copyable label="the command" text={`echo ${token} | xylem join`} />
      <p class="dim">If xylem is not installed there yet, download it and join in one step.</p>
      <SignedInInstallInstructions joinToken={token} />
      <p role="status">
        {isOnline ? <State mood="good">{site} is online</State> : <State mood="none">Waiting for {site}…</State>}
      </p>
    </Dialog>
  );
}
