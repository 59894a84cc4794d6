import { useSignal } from '@preact/signals';
import type { user } from '@xylem/wire/admin';
import { useMemo } from 'preact/hooks';
import { fetchPublications } from '../administration/lists.ts';
import { CommandButton } from '../commands/command-button.tsx';
import { PUBLISH_PORT, unpublishPort } from '../commands/recipes.ts';
import { UserLink } from '../people/links.tsx';
import { session } from '../session.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';

/** Creates the query for each screen instead of caching it globally, because the list depends on the signed-in user. */
export function usePublications(): Query<readonly user.Publication[]> {
  return useMemo(() => new Query(fetchPublications), []);
}

/** Lists the user's published ports and host names. Administrators and auditors see those of all users. */
export function PublishedScreen() {
  const publications = usePublications();
  const search = useSignal('');
  const refresh = (): void => void publications.refresh();
  const text = search.value.trim().toLowerCase();
  return (
    <Screen
      title="Published ports"
      tools={
        <>
          <Search label="Search ports, nodes, users" text={search} />
          <CommandButton label="Publish a port" recipe={PUBLISH_PORT} onClose={refresh} />
        </>
      }
    >
      <QueryResult query={publications} what="published ports">
        {(all) => {
          const found = all.filter((each) =>
            [each.at, each.to, each.user, ...each.keys.map(({ name }) => name)].join(' ').includes(text),
          );
          if (found.length > 0) return <PublicationTable key={text} publications={found} onChange={refresh} />;
          return (
            <Empty title={all.length === 0 ? 'Nothing is published' : 'No published ports match'}>
              <p>A published port lets anyone reach a node's service through the root proxy, without signing in.</p>
            </Empty>
          );
        }}
      </QueryResult>
    </Screen>
  );
}

interface TableProps {
  readonly publications: readonly user.Publication[];
  readonly onChange: () => void;
}

/** Shows a row for each publication, followed by a row for each of its keys. */
export function PublicationTable({ publications, onChange }: TableProps) {
  const headings = ['Public address', 'Open to', { extra: 'Published by' }, { unseen: 'Actions' }];
  const rows = publications.flatMap((each) => [undefined, ...each.keys].map((key) => ({ ...each, key })));
  return (
    <PagedTable label="Published ports" headings={headings} items={rows}>
      {({ at, to, user: owner, requiresKey, keys, key, passthrough, isApp, sources, isSuspended }) => (
        <tr key={`${at} ${owner} ${key?.name}`}>
          <th scope="row" class="wrap">
            {key === undefined ? (
              <>
                {/^\d+(?:\/udp)?$/.test(at) ? `${location.hostname}:${at}` : at}
                <small>
                  to {to}
                  {passthrough && ', with TLS passthrough'}
                  {isSuspended && ' (suspended)'}
                </small>
              </>
            ) : (
              <span class="unseen">{at}</span>
            )}
          </th>
          <td class="wrap">
            {key === undefined ? describeClients(requiresKey, keys.length) : describeKey(key)}
            {key?.pathPrefix && ` for ${key.pathPrefix}`}
            {(key?.sources ?? sources).length > 0 && ` from ${(key?.sources ?? sources).join(', ')}`}
            {key && key.isPublic !== true && (
              <p class="dim">
                {Date.parse(key.expiresAt) > Date.now() ? 'until' : 'expired'}{' '}
                {new Date(key.expiresAt).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' })}
              </p>
            )}
          </td>
          <td class="extra">{key === undefined && <UserLink name={owner} />}</td>
          <td class="row-actions">
            {isApp && key === undefined && (
              <a class="button" href="/apps">
                Web apps
              </a>
            )}
            {(session.value?.isAdmin || session.value?.user === owner) && !isApp && (
              <CommandButton
                label={key ? 'Revoke' : 'Stop'}
                name={key?.name ?? at}
                recipe={unpublishPort(at, key?.name)}
                onClose={onChange}
              />
            )}
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function describeKey({ name, isCertificate, isPublic }: user.PublicationKey): string {
  return isPublic === true ? 'Anyone' : `${isCertificate === true ? 'Certificate' : 'Key'} ${name}`;
}

function describeClients(requiresKey: boolean, keyCount: number): string {
  if (!requiresKey) return 'Anyone';
  return keyCount === 0 ? 'Nobody: it has no keys' : 'Clients with a key';
}
