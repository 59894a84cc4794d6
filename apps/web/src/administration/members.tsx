import { signal } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status';
import { AdminService, admin, fetchAllPages } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { proxyNames } from '../live.ts';
import { session } from '../session.ts';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { revocationConfirmation } from './confirmations.ts';
import { PendingDevices } from './pending-devices.tsx';
import { Table } from '../ui/table.tsx';

const identities = new Query(async () => {
  const pages = await fetchAllPages((page) => call(AdminService.listIdentities, page));
  return pages.flatMap((page) => page.identities);
});
const tokens = new Query(async () => {
  const pages = await fetchAllPages((page) => call(AdminService.listTokens, page));
  return pages.flatMap((page) => page.tokens);
});
const wanted = signal('');

/** Limits the rendered rows to keep the list responsive. Search finds the rest. */
const MAX_ROWS = 300;
const FULL_NAME = /^(?:leaf\/[a-z0-9-]+\/agent\/[a-z0-9-]+|proxy\/[a-z0-9-]+|user\/[^\s/]+)$/;

/** Lists waiting devices, join tokens and identities. */
export function MachinesTab() {
  return (
    <>
      <PendingDevices />
      <QueryResult query={tokens} what="join tokens">
        {(open) => open.length > 0 && <Tokens open={open} />}
      </QueryResult>
      <div class="remark">
        <Search label="Search machines and users" text={wanted} />
      </div>
      <QueryResult query={identities} what="machines">
        {(all) => (
          <>
            <Identities found={all.filter(({ identity }) => identity.includes(wanted.value.trim()))} />
            <Unlisted identity={wanted.value.trim()} all={all} />
          </>
        )}
      </QueryResult>
    </>
  );
}

function Identities({ found }: { readonly found: readonly admin.IdentityRecord[] }) {
  return (
    <>
      <Table
        label="Machines and users"
        headings={['Identity', 'State', { extra: 'Certificate' }, { unseen: 'Revoke' }]}
      >
        {found.slice(0, MAX_ROWS).map((record) => (
          <Identity key={record.identity} record={record} />
        ))}
      </Table>
      {found.length > MAX_ROWS && <p class="more">{found.length - MAX_ROWS} more. Search to find them.</p>}
    </>
  );
}

/** Offers to revoke a full name that the registry does not know. After a restore, it may still have a certificate. */
function Unlisted({ identity, all }: { readonly identity: string; readonly all: readonly admin.IdentityRecord[] }) {
  if (!FULL_NAME.test(identity) || all.some((record) => record.identity === identity)) return null;
  return (
    <p class="more">
      {identity} is not listed. <RevokeButton identity={identity} />
    </p>
  );
}

function RevokeButton({ identity }: { readonly identity: string }) {
  if (session.value?.isAdmin !== true) return null;
  const revoke = (): Promise<void> => identities.change(() => call(AdminService.revoke, { identity, reason: '' }));
  const confirmation = revocationConfirmation(
    identity,
    proxyNames.value.split(' ').filter(Boolean),
    session.value?.user ?? '',
  );
  return <ConfirmButton confirmation={confirmation} name={identity} act={revoke} />;
}

function Identity({ record: { identity, state, detail, notAfterMs } }: { readonly record: admin.IdentityRecord }) {
  const leftMs = Number(notAfterMs) - Date.now();
  return (
    <tr>
      <th scope="row">{identity}</th>
      <td>{state === 'active' ? <span class="dim">active</span> : <State mood="bad">{`${state} ${detail}`}</State>}</td>
      <td class="dim extra">
        {leftMs > 0
          ? `expires in ${formatApproximateDuration(leftMs)}`
          : `expired ${formatApproximateDuration(-leftMs)} ago`}
      </td>
      <td>{state === 'active' && <RevokeButton identity={identity} />}</td>
    </tr>
  );
}

const ROLES: Readonly<Partial<Record<admin.Role, string>>> = {
  [admin.Role.ROLE_AGENT]: 'agent',
  [admin.Role.ROLE_PROXY]: 'root proxy',
};

function Tokens({ open }: { readonly open: readonly admin.Token[] }) {
  return (
    <section class="card">
      <header>
        <h2>{open.some(({ fleet }) => fleet !== undefined) ? 'Join tokens' : 'Unused join tokens'}</h2>
      </header>
      <ul class="rows">
        {open.map(({ fingerprint, role, leaf, name, createdBy, expiresAtMs, fleet }) => (
          <li key={fingerprint}>
            <b>{fingerprint}</b>
            <span class="ports">
              {`${ROLES[role] ?? ''} ${[leaf, name].filter((part) => part !== '').join('/')}, by ${createdBy.replace(/^user\//, '')}, `}
              {fleet && `${fleet.uses} of ${fleet.maxUses} used, `}
              {`expires in ${formatApproximateDuration(Math.max(0, Number(expiresAtMs) - Date.now()))}`}
            </span>
            {session.value?.isAdmin && (
              <ConfirmButton
                confirmation={{
                  title: `Delete join token ${fingerprint}?`,
                  verb: 'Delete',
                  consequences: [
                    'No machine can join with this token any more. Machines that have already joined are not affected.',
                  ],
                }}
                name={fingerprint}
                act={() => tokens.change(() => call(AdminService.removeToken, { fingerprint }))}
              />
            )}
          </li>
        ))}
      </ul>
    </section>
  );
}
