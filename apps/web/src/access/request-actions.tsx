/** The action buttons of an access request, and the dialogs that they open. */
import { AccountForm } from '../account/form.tsx';
import { linkToRequest, navigate } from '../route.ts';
import { RequestFailedError, session } from '../session.ts';
import { Dialog } from '../ui/dialog.tsx';
import { describeNodes } from './request.ts';
import type { Action, Request, RequestList } from './request.ts';
import { postAccessCommand } from './summary.ts';
import { Field } from '../ui/field.tsx';

export interface Choice {
  readonly action: Action | 'extend';
  readonly request: Request;
}

interface DialogProps {
  readonly request: Request;
  readonly onClose: () => void;
}

const VERBS = { approve: 'Approve', deny: 'Deny', revoke: 'Revoke', extend: 'Extend' } as const;

export function RequestActions({
  request,
  onChoose,
}: {
  readonly request: Request;
  readonly onChoose: (choice: Choice) => void;
}) {
  const { user, target, status, actions } = request;
  const mayExtend = status === 'approved' && user === session.value?.user && request.extends !== undefined;
  return (
    <span class="actions">
      {[...(mayExtend ? (['extend'] as const) : []), ...actions].map((action) => (
        <button
          key={action}
          type="button"
          class={action === 'approve' ? 'main' : ''}
          onClick={() => onChoose({ action, request })}
          aria-label={`${VERBS[action]} ${target} for ${user}`}
        >
          {VERBS[action]}
        </button>
      ))}
    </span>
  );
}

export function ActionDialog({ action, ...props }: Choice & DialogProps) {
  return action === 'extend' ? <ExtensionDialog {...props} /> : <DecisionDialog action={action} {...props} />;
}

function ExtensionDialog({ request: { id, target, duration, reason }, onClose }: DialogProps) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const command = { action: 'extend', id, duration: valueOf('duration'), reason: valueOf('reason') };
    const [extension] = (await postAccessCommand<RequestList>(command)).requests;
    onClose();
    if (extension !== undefined) navigate(linkToRequest(extension.id));
  };
  return (
    <Dialog title={`Extend ${target}`} onClose={onClose}>
      <p>An extension needs an approval. If that comes in time, your connections stay open.</p>
      <AccountForm verb="Send request" onSubmit={submit}>
        <Field
          label="Time to add"
          name="duration"
          defaultValue={duration}
          placeholder="e.g. 30m or 2h"

          required
          autofocus
        />
        <label>
          Reason
          <input name="reason" defaultValue={reason} maxLength={500} autocomplete="off" required />
        </label>
      </AccountForm>
    </Dialog>
  );
}

function DecisionDialog({ action, request, onClose }: DialogProps & { readonly action: Action }) {
  const { id, user, target, duration, grants, rule, reason, status, coverage } = request;
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    try {
      await postAccessCommand({ action, id, comment: valueOf('comment') });
    } catch (error) {
      if (!(error instanceof RequestFailedError && error.code === 'login-too-old')) throw error;
      throw new Error('Approving requires a sign-in within the last 15 minutes. Sign in again.', { cause: error });
    }
    onClose();
  };
  const isOwn = user === session.value?.user;
  const length = request.extends ? `another ${duration}` : `${duration} from now`;
  const consequences: Readonly<Record<Action, string>> = {
    approve: `${user} can reach ${describeNodes(request)} for ${length}, under rule ${rule}.`,
    deny: `${user} is not granted ${request.extends ? 'more time' : 'access'}, but can submit a new request.`,
    revoke:
      status === 'pending'
        ? 'The request is withdrawn.'
        : `The access ends now, with all its extensions, and ${isOwn ? 'your' : `${user}’s`} connections that depend on it are closed.`,
  };
  return (
    <Dialog title={`${VERBS[action]} ${target} for ${user}?`} onClose={onClose}>
      <p>{consequences[action]}</p>
      {action === 'approve' && (
        <p class="dim">
          Nodes and ports: {grants.join(', ')}
          {!!coverage?.accounts.length && `. SSH accounts: ${coverage.accounts.join(', ')}`}
          {!!coverage?.kubernetesGroups.length && `. Kubernetes groups: ${coverage.kubernetesGroups.join(', ')}`}
          {!!coverage?.databaseRoles?.length && `. Database roles: ${coverage.databaseRoles.join(', ')}`}
        </p>
      )}
      <p class="dim">Reason: {reason}</p>
      <AccountForm verb={VERBS[action]} onSubmit={submit}>
        <label>
          Comment (optional)
          <input name="comment" maxLength={500} autocomplete="off" autofocus />
        </label>
      </AccountForm>
    </Dialog>
  );
}
