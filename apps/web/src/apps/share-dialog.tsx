import { useSignal } from '@preact/signals';
import { isName, parseDuration } from '@xylem/base';
import { AdminService, UserService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { confirmChange } from '../access-forms/stated-changes.tsx';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { addressOf } from '../sites/node.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { Problem } from '../ui/problem.tsx';
import { useQuery } from '../ui/query.tsx';
import { formatDateTime } from '../ui/time.ts';
import { PUBLIC_ENTRY } from './edits.ts';

const MAX_UINT32 = 2 ** 32 - 1;

/** Creates a share link, and lists and revokes the app's keys. */
export function ShareDialog({ host, onClose }: { readonly host: string; readonly onClose: () => void }) {
  const query = useQuery([host], () => call(AdminService.getApp, { host }));
  const keys = query.value.value?.app?.keys.filter(({ isPublic }) => !isPublic) ?? [];
  const created = useSignal<{ link: string; secret: string; expiresAtMs: number } | undefined>(undefined);
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const lifetimeMs = parseDuration(valueOf('lifetime')) ?? 0;
    if (lifetimeMs < 1_000) throw new Error(`Invalid lifetime “${valueOf('lifetime')}”. Write it as 12h, 7d or 2w.`);
    const request = {
      at: host,
      to: '',
      name: valueOf('key').trim() || `link-${Math.random().toString(16).slice(2, 8)}`,
      // A larger number could not be encoded. The registry enforces the actual limit.
      ttlSeconds: Math.min(Math.round(lifetimeMs / 1_000), MAX_UINT32),
      pathPrefix: valueOf('path').trim() || undefined,
      sources: [],
    };
    if (request.name === PUBLIC_ENTRY || keys.some(({ name }) => name === request.name))
      throw new Error(`The name “${request.name}” is reserved or in use. Choose another name.`);
    if (!isName(request.name)) throw new Error('A name has up to 63 characters of a-z, 0-9 and -.');
    const conditions = `without a sign-in, until ${formatDateTime(Date.now() + request.ttlSeconds * 1_000)}`;
    const access = `app ${host}${request.pathPrefix ?? ''}`;
    const change = { kind: 'gains', subject: 'anyone with the link', access, conditions };
    if (!(await confirmChange(change, { title: `Share ${host}?`, verb: 'Create link' }))) return;
    const { linkPath, secret } = await call(UserService.createPublicationKey, request);
    created.value = { link: `${addressOf(host)}${linkPath}`, secret, expiresAtMs: Date.now() + lifetimeMs };
  };
  if (created.value !== undefined)
    return (
      <Dialog key="link" title={`Link to ${host}`} onClose={onClose}>
        <p class="dim">
          Anyone who has this link can open the app until {formatDateTime(created.value.expiresAtMs)}. It is not shown
          again.
        </p>
        <Copyable label="the link" text={created.value.link} />
        <p class="dim">A program sends the key in the Xylem-Key header, as a bearer token, or as its password.</p>
        <Copyable label="the key" text={created.value.secret} autofocus={false} />
      </Dialog>
    );
  return (
    <Dialog title={`Share ${host}`} onClose={onClose}>
      <AccountForm verb="Review" onSubmit={submit}>
        <p class="dim">The link opens the app without a sign-in, until it expires or you revoke its key.</p>
        <Field label="Lifetime" name="lifetime" defaultValue="7d" required autofocus />
        <Field label="Name of the key (optional)" name="key" placeholder="e.g. grandma" />
        <Field label="Only below this path (optional)" name="path" placeholder="e.g. /albums/summer" />
      </AccountForm>
      {keys.length > 0 && (
        <ul class="app-keys" aria-label="Keys">
          {keys.map((key) => (
            <li key={`${key.user} ${key.name}`}>
              <div>
                {key.name}
                <small>{describeKey(key)}</small>
              </div>
              <ConfirmButton
                name={key.name}
                confirmation={{
                  title: `Revoke the key ${key.name}?`,
                  consequences: [`It no longer opens ${host}, and its connections are closed.`],
                  verb: 'Revoke',
                }}
                act={() => call(UserService.revokePublicationKey, { at: host, name: key.name, isApp: true })}
              />
            </li>
          ))}
        </ul>
      )}
      <Problem of={query.error.value} />
    </Dialog>
  );
}

function describeKey({ user, pathPrefix, sources, isCertificate, expiresAt, isValid }: admin.AppKey): string {
  const ended = Date.parse(expiresAt) > Date.now() ? 'suspended by the policy, expires' : 'expired';
  return [
    isCertificate && 'client certificate',
    pathPrefix && `for ${pathPrefix}`,
    sources.length > 0 && `from ${sources.join(', ')}`,
    `by ${user}`,
    `${isValid ? 'until' : ended} ${formatDateTime(expiresAt)}`,
  ]
    .filter(Boolean)
    .join(', ');
}
