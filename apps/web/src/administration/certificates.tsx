import { useSignal } from '@preact/signals';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { proxyNames } from '../live.ts';
import { linkToUser } from '../route.ts';
import { session } from '../session.ts';
import { linkToMachine } from '../sites/sites.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { formatRelativeTime } from '../ui/time.ts';
import { revocationConfirmation } from './confirmations.ts';
import { describeIdentity, nameIdentity, parseIdentity } from './identity-names.ts';

/** Lists the holders of certificates. */
export function CertificatesTab() {
  const identities = useQuery([], () => fetchAllPages((page) => call(AdminService.listIdentities, page)));
  const wanted = useSignal('');
  return (
    <Section
      title="Certificates"
      description="Every machine, root proxy, registry and user that holds a certificate."
      tools={<Search label="Search machines and users" text={wanted} />}
    >
      <QueryResult query={identities} what="certificates">
        {(pages) => (
          <Identities all={pages.flatMap((page) => page.identities)} text={wanted.value.trim().toLowerCase()} />
        )}
      </QueryResult>
    </Section>
  );
}

function Identities({ all, text }: { readonly all: readonly admin.IdentityRecord[]; readonly text: string }) {
  const named = parseIdentity(text);
  const found = all.filter(
    ({ identity, state }) => identity === named || `${nameIdentity(identity)} ${state}`.includes(text),
  );
  const headings = ['Name', { extra: 'Kind' }, 'State', { extra: 'Expires' }, { unseen: 'Revoke' }];
  // After a backup is restored, an identity may have a certificate but no record in the registry. Such an identity must
  // still be revocable.
  const isUnlisted = named !== undefined && !all.some(({ identity }) => identity === named);
  return (
    <>
      {found.length > 0 && (
        <PagedTable key={text} label="Machines and users" headings={headings} items={found}>
          {(record) => <Identity key={record.identity} record={record} />}
        </PagedTable>
      )}
      {isUnlisted && (
        <Placeholder>
          The {nameIdentity(named)} is not listed. <RevokeButton identity={named} />
        </Placeholder>
      )}
      {found.length === 0 && !isUnlisted && <Placeholder>Nothing matches the search.</Placeholder>}
    </>
  );
}

function RevokeButton({ identity }: { readonly identity: string }) {
  if (session.value?.isAdmin !== true) return null;
  const revoke = (): Promise<unknown> => call(AdminService.revoke, { identity, reason: '' });
  const confirmation = revocationConfirmation(
    identity,
    proxyNames.value.split(' ').filter(Boolean),
    session.value.user,
  );
  return <ConfirmButton confirmation={confirmation} name={nameIdentity(identity)} act={revoke} />;
}

function linkToHolder(identity: string): string | undefined {
  const [kind, name = '', , agent = ''] = identity.split('/');
  if (kind === 'user') return linkToUser(name);
  return kind === 'leaf' ? linkToMachine({ leaf: name, agent }) : undefined;
}

function Identity({ record: { identity, state, detail, notAfterMs } }: { readonly record: admin.IdentityRecord }) {
  const { kind, name } = describeIdentity(identity);
  const link = state === 'active' ? linkToHolder(identity) : undefined;
  return (
    <tr>
      <th scope="row" class="wrap">
        {link === undefined ? name : <a href={link}>{name}</a>}
      </th>
      <td class="dim extra">{kind}</td>
      <td class="wrap">
        {state === 'active' ? (
          <span class="dim">{notAfterMs > Date.now() ? 'valid' : 'expired'}</span>
        ) : (
          <State mood="bad">{`${state} ${detail}`}</State>
        )}
      </td>
      <td class="dim extra">{formatRelativeTime(notAfterMs)}</td>
      <td class="row-actions">{state === 'active' && <RevokeButton identity={identity} />}</td>
    </tr>
  );
}
