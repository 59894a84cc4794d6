import { useSignal } from '@preact/signals';
import { listFirst } from '@xylem/base';
import { isWildcard } from '@xylem/policy/wildcards';
import { AdminService, UserService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { reviewAndApply } from '../access-forms/apply-edit.tsx';
import { confirmChange } from '../access-forms/stated-changes.tsx';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { fetchUsersToCheck } from '../people/checked-users.ts';
import { assertGroupsPrefixed } from '../people/group-names.ts';
import { Tick } from '../ui/choice.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import {
  listOptionFields,
  listRoutes,
  OPTION_FIELDS,
  PUBLIC_ENTRY,
  rebase,
  toForm,
  toPublicChange,
  toRequest,
  withRoutes,
} from './edits.ts';
import type { AppForm } from './edits.ts';
import { RoutesPicker, SubjectsPicker, UpstreamPicker } from './pickers.tsx';

const MAX_NAMED = 10;
const HOST_ADVICE = `First point the host name to ${location.hostname} in DNS. A wildcard, such as *.preview.example.com, stands for all direct subdomains. It needs a certificate that you supply.`;
const LABELS: Readonly<Record<string, string>> = {
  upstream: 'Node and port',
  title: 'Title',
  public: 'Public',
  exclusive: 'Close the port',
  plainIdentityHeaders: 'Send Xylem-User',
  ...Object.fromEntries(OPTION_FIELDS.map(({ name, label }) => [name, label])),
};

/** Receives the host name of the app once it is saved. */
type Done = (host?: string) => void;

export function AddAppDialog({ done }: { readonly done: Done }) {
  return (
    <Dialog title="Add an app" onClose={() => done()}>
      <Form done={done} />
    </Dialog>
  );
}

export function EditAppDialog({ host, done }: { readonly host: string; readonly done: Done }) {
  return (
    <Dialog title={`Edit ${host}`} onClose={() => done()}>
      <QueryResult query={useQuery([host], () => call(AdminService.getApp, { host }), ONCE)} what="the app">
        {(current) => <Form current={current} done={done} />}
      </QueryResult>
    </Dialog>
  );
}

/** @param current The app to change. Undefined adds an app. */
function Form({ current, done }: { readonly current?: admin.GetAppResponse; readonly done: Done }) {
  const base = useSignal<AppForm>(current === undefined ? {} : toForm(current));
  const [form, routes] = [useSignal(base.value), useSignal(listRoutes(base.value))];
  const set = (name: string, value: string): void => void (form.value = { ...form.value, [name]: value });
  const bind = (name: string) => ({ value: form.value[name] ?? '', onType: (typed: string) => set(name, typed) });
  const tick = (name: string, label: string) => (
    <Tick label={label} value={form.value[name] === 'true'} onTick={(isOn) => set(name, isOn ? 'true' : '')} />
  );
  const submit = async (): Promise<void> => {
    form.value = withRoutes(form.value, routes.value);
    const now = current && (await call(AdminService.getApp, { host: form.value['host'] ?? '' }));
    if (now !== undefined) {
      const rebased = rebase(base.value, form.value, toForm(now));
      [base.value, form.value, routes.value] = [toForm(now), rebased.form, listRoutes(rebased.form)];
      if (rebased.conflicts.length > 0) throw conflictError(rebased.conflicts);
    }
    if (await save(base.value, form.value, now)) done(form.value['host']?.trim().toLowerCase());
  };
  const [isNew, isPattern] = [current === undefined, isWildcard(form.value['host']?.trim() ?? '')];
  return (
    <AccountForm verb="Review" onSubmit={submit}>
      {isNew && <p class="dim">{HOST_ADVICE}</p>}
      {isNew && <Field label="Host name" {...bind('host')} placeholder="e.g. photos.example.com" required autofocus />}
      <UpstreamPicker {...bind('upstream')} />
      <RoutesPicker routes={routes} />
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
      {!isNew && !isPattern && tick('public', 'Public, for an app with a login of its own')}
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
          {listOptionFields(form.value).map(({ name, label, example }) => (
            <Field key={name} label={label} example={example} {...bind(name)} />
          ))}
        </div>
      </details>
    </AccountForm>
  );
}

function conflictError(fields: readonly string[]): Error {
  const labels = fields.map((name) => `“${LABELS[name] ?? name}”`).join(', ');
  return new Error(
    `Nothing was saved, because someone else has changed ${labels}. The form now shows their change, and keeps your other edits.`,
  );
}

/** Closes an app before the other changes, and opens it after them. Resolves with false if a review is cancelled. */
async function save(before: AppForm, after: AppForm, now: admin.GetAppResponse | undefined): Promise<boolean> {
  const [app, change] = [toRequest(before, after), toPublicChange(before, after)];
  const { host, upstream, options, openTo, disallow, isUpdate } = app;
  assertGroupsPrefixed(openTo, await fetchUsersToCheck(openTo.filter((each) => !each.startsWith('group:'))));
  if (change === 'private' && !(await makePrivate(host))) return false;
  if (upstream.length + options.length + openTo.length + disallow.length > 0) {
    const verb = isUpdate ? 'Change' : 'Add';
    if (!(await reviewAndApply({ app, expectedVersion: now?.policyVersion }, { title: `${verb} ${host}?`, verb })))
      return false;
  }
  return !Array.isArray(change) || makePublic(host, change);
}

async function makePrivate(host: string): Promise<boolean> {
  const change = { kind: 'loses', subject: 'the public', access: `app ${host}`, conditions: 'without a sign-in' };
  if (!(await confirmChange(change, { title: `Require a sign-in for ${host}?`, verb: 'Make private' }))) return false;
  const { app } = await call(AdminService.getApp, { host });
  for (const name of new Set(app?.keys.flatMap((key) => (key.isPublic ? key.name : []))))
    await call(UserService.revokePublicationKey, { at: host, name, isApp: true });
  return true;
}

async function makePublic(host: string, sources: string[]): Promise<boolean> {
  const from = sources.includes('any') ? 'the whole internet' : sources.join(', ');
  const conditions = `from ${from}, without a sign-in; only the app's own login protects it`;
  const change = { kind: 'gains', subject: 'the public', access: `app ${host}`, conditions };
  if (!(await confirmChange(change, { title: `Make ${host} public?`, verb: 'Make public' }))) return false;
  const entry = { name: '', limitedName: PUBLIC_ENTRY, isPublic: true, sources };
  await call(UserService.createPublicationKey, { at: host, to: '', ttlSeconds: 0, ...entry });
  return true;
}
