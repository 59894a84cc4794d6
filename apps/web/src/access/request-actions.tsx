/** The action buttons of an access request, and the dialogs that they open. */
import { AccountForm } from '../account/form.tsx';
import { ChangeReview } from '../access-forms/stated-changes.tsx';
import { linkToRequest, navigate, page } from '../route.ts';
import { session } from '../session.ts';
import { Dialog } from '../ui/dialog.tsx';
import { openModal } from '../ui/modal.ts';
import { describeNodes } from './request.ts';
import type { Action, Request, RequestList } from './request.ts';
import { postAccessCommand } from './summary.ts';
import { Field } from '../ui/field.tsx';

interface DialogProps {
  readonly request: Request;
  readonly onClose: () => void;
}

const VERBS = { approve: 'Approve', deny: 'Deny', revoke: 'Revoke', extend: 'Extend' } as const;

export function RequestActions({ request }: { readonly request: Request }) {
  const { user, target, status, actions } = request;
  const mayExtend = status === 'approved' && user === session.value?.user && request.extends !== undefined;
  const open = (action: Action | 'extend'): Promise<unknown> =>
    openModal((done) => {
      const props = { request, onClose: () => done() };
      return action === 'extend' ? <ExtensionDialog {...props} /> : <DecisionDialog action={action} {...props} />;
    });
  return (
    <span class="actions">
      {[...(mayExtend ? (['extend'] as const) : []), ...actions].map((action) => (
        <button
          key={action}
          type="button"
          class={action === 'approve' ? 'main' : ''}
          onClick={() => void open(action)}
          aria-label={`${VERBS[action]} ${target} for ${user}`}
        >
          {VERBS[action]}
        </button>
      ))}
    </span>
  );
}

function ExtensionDialog({ request: { id, target, duration, reason }, onClose }: DialogProps) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const command = { action: 'extend', id, duration: valueOf('duration'), reason: valueOf('reason') };
    const startedOn = page.peek();
    const [extension] = (await postAccessCommand<RequestList>(command)).requests;
    onClose();
    if (extension !== undefined && page.peek() === startedOn) navigate(linkToRequest(extension.id));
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
    await postAccessCommand({ action, id, comment: valueOf('comment') });
    onClose();
  };
  const isOwn = user === session.value?.user;
  const length = request.extends ? `another ${duration}` : `${duration} from now`;
  const conditions = [
    `for ${length}`,
    coverage?.accounts.length && `SSH accounts: ${coverage.accounts.join(', ')}`,
    coverage?.kubernetesGroups.length && `Kubernetes groups: ${coverage.kubernetesGroups.join(', ')}`,
    coverage?.databaseRoles?.length && `Database roles: ${coverage.databaseRoles.join(', ')}`,
  ]
    .filter(Boolean)
    .join(' · ');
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
        <ChangeReview change={{ kind: 'gains', subject: `user:${user}`, access: grants.join(', '), conditions }} />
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
