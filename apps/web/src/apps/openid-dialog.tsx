import { useSignal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { AccountForm } from '../account/form.tsx';
import { call } from '../calls.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { ManagedNotice, fetchOwners } from '../ui/managed.tsx';
import type { Query } from '../ui/query.tsx';
import { reword } from '../ui/reword.ts';
import { State } from '../ui/state.tsx';

interface OpenIdDialogProps {
  readonly app: admin.App;
  /** The list of apps, which is refreshed after each change. */
  readonly query: Pick<Query<unknown>, 'change' | 'refresh'>;
  readonly onClose: () => void;
}

/** Turns Xylem's OpenID provider on or off for an app, and shows the settings that the app needs. */
export function OpenIdDialog({ app: { host, openidClient }, query, onClose }: OpenIdDialogProps) {
  const saved = useSignal<admin.PutOpenIdClientResponse | undefined>(undefined);
  const problem = useSignal('');
  const { client = openidClient, secret = '' } = saved.value ?? {};
  const put = async (redirectUris: string[], replacesSecret = false): Promise<void> => {
    const request = { host, redirectUris, replacesSecret, isUpdate: client !== undefined };
    const response = await call(AdminService.putOpenIdClient, request);
    // A secret that may not have been copied yet stays on the screen.
    saved.value = { ...response, secret: response.secret || secret };
    problem.value = '';
    await query.refresh();
  };
  return (
    <Dialog title={`OpenID sign-in to ${host}`} onClose={onClose}>
      {client === undefined ? (
        <p class="dim">Whoever may open the app is then also signed in to the app itself, without a second password.</p>
      ) : (
        <ClientSettings client={client} secret={secret} />
      )}
      <ClientOwner host={host} />
      <AccountForm
        verb={client === undefined ? 'Turn on' : 'Save'}
        onSubmit={(valueOf) => put(valueOf('redirects').split(/\s+/).filter(Boolean))}
      >
        <Field
          label="Redirect addresses, separated by spaces"
          name="redirects"
          defaultValue={client?.redirectUris.join(' ') ?? ''}
          placeholder="e.g. /user/oauth2/xylem/callback"
          required
          autofocus={client === undefined}
        />
        {client && <small class="dim">Registered: {client.redirectUris.join(', ')}</small>}
      </AccountForm>
      {client !== undefined && (
        <p class="openid-actions">
          <ConfirmButton
            name={host}
            confirmation={{
              title: 'Replace the client secret?',
              consequences: ['Nobody can sign in to the app until it has the new secret.'],
              verb: 'Replace secret',
            }}
            act={() => put([], true).catch((error: unknown) => (problem.value = errorMessage(error)))}
          />
          <ConfirmButton
            name={host}
            confirmation={{
              title: `Turn off OpenID sign-in to ${host}?`,
              consequences: ["The app's secret and tokens stop working. Its users need another way to sign in to it."],
              verb: 'Turn off',
            }}
            act={() => query.change(() => call(AdminService.removeOpenIdClient, { host })).then(onClose)}
          />
        </p>
      )}
      {problem.value !== '' && (
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
      )}
    </Dialog>
  );
}

function ClientOwner({ host }: { readonly host: string }) {
  const owner = useSignal<string | undefined>(undefined);
  useEffect(() => {
    fetchOwners('OpenIdClient', host).then(
      (owners) => (owner.value = owners.get(host)),
      () => undefined,
    );
  }, [host]);
  if (owner.value === undefined) return null;
  return <ManagedNotice owner={owner.value}>To change the addresses or turn OpenID off for good,</ManagedNotice>;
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
      {client.warnings.map((warning) => (
        <p key={warning}>
          <State mood="partly">{reword(warning)}</State>
        </p>
      ))}
    </>
  );
}
