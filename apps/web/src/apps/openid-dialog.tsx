import { useSignal } from '@preact/signals';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { Tick } from '../ui/choice.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { ManagedNotice, fetchOwners } from '../ui/managed.tsx';
import { Explanation, Problem } from '../ui/problem.tsx';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import { State } from '../ui/state.tsx';
import { formatRelativeTime } from '../ui/time.ts';
import { splitAddresses } from './edits.ts';

interface OpenIdProps {
  readonly host: string;
  readonly onClose: () => void;
}

/** Turns Xylem's OpenID provider on or off for an app, and shows the settings that the app needs. */
export function OpenIdDialog({ host, onClose }: OpenIdProps) {
  const query = useQuery([host], () => call(AdminService.getApp, { host }));
  const owner = useQuery([host], () => fetchOwners('OpenIdClient', host), ONCE).value.value?.get(host);
  return (
    <Dialog title={`OpenID sign-in to ${host}`} onClose={onClose}>
      {owner && <ManagedNotice owner={owner}>To change the addresses or turn OpenID off for good,</ManagedNotice>}
      <QueryResult query={query} what="the app">
        {({ app }) => (
          <Client host={host} client={app?.openidClient} onSaved={() => query.refresh()} onClose={onClose} />
        )}
      </QueryResult>
    </Dialog>
  );
}

interface ClientProps extends OpenIdProps {
  readonly client: admin.OpenIdClient | undefined;
  readonly onSaved: () => Promise<void>;
}

function Client({ host, client, onSaved, onClose }: ClientProps) {
  const registered = client?.redirectUris.join(' ') ?? '';
  /** What the user has typed, and the addresses that were registered when the edit began. */
  const [typed, base] = [useSignal<string | undefined>(undefined), useSignal<string | undefined>(undefined)];
  /** `fingerprints` includes that of the previous secret, which the dialog has until it refreshes. */
  const secret = useSignal({ text: '', fingerprints: [client?.secretFingerprint] });
  const ticked = useSignal<boolean | undefined>(undefined);
  const hadNoSecret = client?.hasNoSecret === true;
  const isCurrent = secret.value.fingerprints.includes(client?.secretFingerprint);
  const put = async (request: Omit<admin.PutOpenIdClientRequest, 'host'>): Promise<void> => {
    const { secret: text, client: saved } = await call(AdminService.putOpenIdClient, { host, ...request });
    // A secret that may not have been copied yet stays on the screen.
    if (text !== '') secret.value = { text, fingerprints: [client?.secretFingerprint, saved?.secretFingerprint] };
    await onSaved();
  };
  const submit = async (): Promise<void> => {
    const expectedRedirectUris = base.value ?? registered;
    // After a conflict, the dialog shows the other addresses, and a second attempt replaces them.
    base.value = undefined;
    const redirectUris = splitAddresses(typed.value ?? registered);
    if (redirectUris.length === 0) throw new Error('Enter at least one redirect address.');
    const kind = { hasNoSecret: ticked.value === true, replacesSecret: hadNoSecret && ticked.value === false };
    await put({ redirectUris, expectedRedirectUris, isUpdate: expectedRedirectUris !== '', ...kind });
    [typed.value, ticked.value] = [undefined, undefined];
  };
  return (
    <>
      {client === undefined ? (
        <p class="dim">Whoever may open the app is then also signed in to the app itself, without a second password.</p>
      ) : (
        <ClientSettings client={client} secret={isCurrent ? secret.value.text : ''} />
      )}
      {client && secret.value.text && !isCurrent && !hadNoSecret && (
        <Problem of="Someone else has replaced the client secret." />
      )}
      <AccountForm verb={client === undefined ? 'Turn on' : 'Save'} onSubmit={submit}>
        <Field
          label="Redirect addresses, separated by spaces"
          value={typed.value ?? registered}
          onType={(text) => ([typed.value, base.value] = [text, base.value ?? registered])}
          placeholder="e.g. /user/oauth2/xylem/callback"
          required
        />
        {client && <small class="dim">Registered: {client.redirectUris.join(', ')}</small>}
        <Tick
          label="No secret: the app runs in the browser or on a phone, and uses PKCE"
          value={ticked.value ?? hadNoSecret}
          onTick={(isTicked) => (ticked.value = isTicked)}
        />
      </AccountForm>
      {client !== undefined && (
        <ClientActions
          host={host}
          onClose={onClose}
          replaceSecret={
            hadNoSecret ? undefined : () => put({ redirectUris: [], isUpdate: true, replacesSecret: true })
          }
        />
      )}
    </>
  );
}

interface ActionProps extends OpenIdProps {
  readonly replaceSecret: (() => Promise<void>) | undefined;
}

function ClientActions({ host, onClose, replaceSecret }: ActionProps) {
  return (
    <p class="openid-actions">
      {replaceSecret && (
        <ConfirmButton
          name={host}
          confirmation={{
            title: 'Replace the client secret?',
            consequences: ['Nobody can sign in to the app until it has the new secret.'],
            verb: 'Replace secret',
          }}
          act={replaceSecret}
        />
      )}
      <ConfirmButton
        name={host}
        confirmation={{
          title: `Turn off OpenID sign-in to ${host}?`,
          consequences: ["The app's secret and tokens stop working. Its users need another way to sign in to it."],
          verb: 'Turn off',
        }}
        act={() => call(AdminService.removeOpenIdClient, { host }).then(onClose)}
      />
    </p>
  );
}

function ClientSettings({ client, secret }: { readonly client: admin.OpenIdClient; readonly secret: string }) {
  return (
    <>
      <div class="openid-setting">
        <p class="dim">Issuer, which the app's server must reach and trust</p>
        <Copyable label="the issuer" text={client.issuer} autofocus={false} />
      </div>
      <div class="openid-setting">
        <p class="dim">Client ID</p>
        <Copyable label="the client ID" text={client.clientId} autofocus={false} />
      </div>
      {secret !== '' && (
        <div class="openid-setting">
          <p class="dim">Client secret, which is not shown again</p>
          <Copyable label="the client secret" text={secret} />
        </div>
      )}
      {client.warnings.map((warning, index) => (
        <p key={warning}>
          <State mood="partly">
            <Explanation of={client.explainedWarnings?.explanations[index] ?? warning} />
          </State>
        </p>
      ))}
      {client.latestFailure && (
        <p>
          <State mood="partly">
            Latest failure, {formatRelativeTime(Date.parse(client.latestFailure.failedAt))}:{' '}
            {client.latestFailure.detail}
          </State>
        </p>
      )}
    </>
  );
}
