import { useSignal } from '@preact/signals';
import { listFirst } from '@xylem/base';
import { AdminService, UserService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { fetchUsers } from '../administration/lists.ts';
import { call } from '../calls.ts';
import { assertGroupsPrefixed } from '../people/group-names.ts';
import { Tick } from '../ui/choice.tsx';
import { askToConfirm } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { OPTION_FIELDS, toForm, toPublicChange, toRequest } from './edits.ts';
import type { AppForm } from './edits.ts';
import { SubjectsPicker, UpstreamPicker } from './pickers.tsx';

const MAX_NAMED = 10;
/** The name that `xylem apps set --public` gives the entry too. */
const PUBLIC_ENTRY = 'public';

export function assertStored({ change }: admin.PutAppResponse): void {
  if (change?.managedBy)
    throw new Error(
      `The policy is managed in files (owner: ${change.managedBy}). Edit the apps in those files, and run xylem apply.`,
    );
}

interface EditDialogProps {
  /** The app to change. Undefined adds an app. */
  readonly current?: admin.GetAppResponse;
  readonly onSaved: (warnings: readonly string[]) => void;
  readonly onClose: () => void;
}

export function EditAppDialog({ current, onSaved, onClose }: EditDialogProps) {
  const before: AppForm = current === undefined ? {} : toForm(current);
  const form = useSignal(before);
  const set = (name: string, value: string): void => void (form.value = { ...form.value, [name]: value });
  const bind = (name: string) => ({ value: form.value[name] ?? '', onType: (typed: string) => set(name, typed) });
  const tick = (name: string, label: string) => (
    <Tick label={label} value={form.value[name] === 'true'} onTick={(isOn) => set(name, isOn ? 'true' : '')} />
  );
  const submit = async (): Promise<void> => {
    const request = toRequest(before, form.value);
    if (request.openTo.length > 0) assertGroupsPrefixed(request.openTo, await fetchUsers());
    if (!(await confirmUpstream(current?.app, request.upstream))) return;
    const change = toPublicChange(before, form.value);
    if (Array.isArray(change) && !(await confirmPublic(request.host, change))) return;
    await save(request, change, onSaved);
    onClose();
  };
  const isNew = current === undefined;
  return (
    <Dialog title={isNew ? 'Add an app' : `Edit ${before['host']}`} onClose={onClose}>
      <AccountForm verb={isNew ? 'Add' : 'Save'} onSubmit={submit}>
        {isNew && <p class="dim">First point the host name to {location.hostname} in DNS.</p>}
        {isNew && (
          <Field label="Host name" {...bind('host')} placeholder="e.g. photos.example.com" required autofocus />
        )}
        <UpstreamPicker {...bind('upstream')} />
        <Field label="Title (optional)" {...bind('title')} placeholder="e.g. Family photos" />
        <SubjectsPicker {...bind('openTo')} />
        <p class="dim">
          These users and groups get only this app. Everyone whom the policy allows on the node and port can open it too
          {current?.portUserCount ? `: ${listFirst(current.portUsers, MAX_NAMED, current.portUserCount)}` : ''}.
        </p>
        {tick('exclusive', 'Close the port to direct connections')}
        <p class="dim">
          An app that relies on the header <code>Xylem-User</code> does not work until its port is closed, here or with{' '}
          <code>--exclusive</code>.
        </p>
        {!isNew && tick('public', 'Public, for an app with a login of its own')}
        {form.value['public'] && (
          <Field
            label="Only from these networks (optional)"
            {...bind('sources')}
            placeholder="e.g. 203.0.113.7, 2001:db8::/48"
          />
        )}
        <details class="app-options">
          <summary>More options</summary>
          <div class="fields">
            {tick('plainIdentityHeaders', 'Send Xylem-User on an open port, where it can be forged')}
            {OPTION_FIELDS.map(({ name, label, example }) => (
              <Field key={name} label={label} example={example} {...bind(name)} />
            ))}
          </div>
        </details>
      </AccountForm>
    </Dialog>
  );
}

/** Closes an app before the other changes, and opens it after them. Calls `onSaved` even if a step fails. */
async function save(
  request: admin.PutAppRequest,
  change: ReturnType<typeof toPublicChange>,
  onSaved: EditDialogProps['onSaved'],
): Promise<void> {
  const { host: at, upstream, options, openTo, disallow } = request;
  let warnings: readonly string[] = [];
  try {
    if (change === 'private') {
      const { app } = await call(AdminService.getApp, { host: at });
      for (const name of new Set(app?.keys.flatMap((key) => (key.isPublic ? key.name : []))))
        await call(UserService.revokePublicationKey, { at, name, isApp: true });
    }
    if (upstream.length + options.length + openTo.length + disallow.length > 0) {
      const response = await call(AdminService.putApp, request);
      assertStored(response);
      warnings = response.change?.warnings ?? [];
    }
    if (!Array.isArray(change)) return;
    const entry = { name: '', limitedName: PUBLIC_ENTRY, isPublic: true, sources: change };
    await call(UserService.createPublicationKey, { at, to: '', ttlSeconds: 0, ...entry });
  } finally {
    onSaved(warnings);
  }
}

function confirmPublic(host: string, sources: readonly string[]): Promise<boolean> {
  const who = sources.includes('any') ? 'Anyone on the internet' : `Anyone at ${sources.join(', ')}`;
  return askToConfirm({
    title: `Make ${host} public?`,
    consequences: [`${who} can then open it without a sign-in. Only the app's own login protects it.`],
    verb: 'Make public',
  });
}

/** Asks before a change of the node or port, if it would revoke keys. */
async function confirmUpstream(app: admin.App | undefined, upstream: string): Promise<boolean> {
  const toTarget = (text: string): string => text.toLowerCase().replace(/^https?:\/\//, '');
  if (app === undefined || app.keys.length === 0 || [toTarget(app.upstream), ''].includes(toTarget(upstream)))
    return true;
  return askToConfirm({
    title: `Point ${app.host} to ${upstream}?`,
    consequences: [
      `Another node or port revokes: ${app.keys.map(({ name, isPublic }) => (isPublic ? 'public access' : `the key ${name}`)).join(', ')}.`,
    ],
    verb: 'Change',
  });
}
