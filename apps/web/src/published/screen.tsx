import { useSignal } from '@preact/signals';
import type { user } from '@xylem/wire/admin';
import { fetchPublications } from '../administration/lists.ts';
import { CommandButton } from '../commands/command-button.tsx';
import { PUBLISH_PORT, unpublishPort } from '../commands/recipes.ts';
import { UserLink } from '../people/links.tsx';
import { mayAudit, session } from '../session.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { formatDateTime } from '../ui/time.ts';
import { RunningShares, SharingPolicy } from './shares.tsx';

export function usePublications() {
  return useQuery([], fetchPublications);
}

/** Lists the user's published ports, host names and shares. Administrators and auditors see those of all users. */
export function PublishedScreen() {
  const publications = usePublications();
  const search = useSignal('');
  const text = search.value.trim().toLowerCase();
  return (
    <Screen
      title="Published ports and shares"
      tools={
        <>
          <Search label="Search ports, nodes, users" text={search} />
          <CommandButton label="Publish a port" recipe={PUBLISH_PORT} />
        </>
      }
    >
      <Section title="Published ports" description="Services of nodes that clients reach without signing in.">
        <QueryResult query={publications} what="published ports">
          {(all) => {
            const found = all.filter((each) =>
              [each.at, each.to, each.user, ...each.keys.map(({ name }) => name)].join(' ').includes(text),
            );
            if (found.length > 0) return <PublicationTable key={text} publications={found} all={all} />;
            return (
              <Placeholder>{all.length === 0 ? 'Nothing is published.' : 'No published ports match.'}</Placeholder>
            );
          }}
        </QueryResult>
      </Section>
      <RunningShares
        key={text}
        matches={(share) => `${share.host} ${share.user} ${share.audience.join(' ')}`.toLowerCase().includes(text)}
      />
      {mayAudit() && <SharingPolicy />}
    </Screen>
  );
}

interface TableProps {
  readonly publications: readonly user.Publication[];
  /** The unfiltered list. An app has an entry for each user who shares it, and any of them can make it public. */
  readonly all: readonly user.Publication[];
}

/** Shows a row for each publication, followed by a row for each of its keys. */
export function PublicationTable({ publications, all }: TableProps) {
  const headings = ['Public address', 'Open to', { extra: 'Published by' }, { unseen: 'Actions' }];
  const rows = publications.flatMap((each) =>
    [undefined, ...each.keys.filter(({ isPublic }) => !isPublic)].map((key) => ({ each, key })),
  );
  return (
    <PagedTable label="Published ports" headings={headings} items={rows}>
      {({ each, each: { at, to, user: owner, passthrough, isApp, sources, isSuspended }, key }) => (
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
                {each.expiresAt && <small>until {formatDateTime(each.expiresAt)}</small>}
                {each.certificateProblem && <small>No trusted certificate yet: {each.certificateProblem}</small>}
              </>
            ) : (
              <span class="unseen">{at}</span>
            )}
          </th>
          <td class="wrap">
            {key === undefined
              ? describeClients(each, all)
              : `${key.isCertificate ? 'Certificate' : 'Key'} ${key.name}`}
            {key?.pathPrefix && ` for ${key.pathPrefix}`}
            {(key?.sources ?? sources).length > 0 && ` from ${(key?.sources ?? sources).join(', ')}`}
            {key && (
              <p class="dim">
                {Date.parse(key.expiresAt) > Date.now() ? 'until' : 'expired'} {formatDateTime(key.expiresAt)}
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
              />
            )}
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function describeClients({ at, requiresKey, keys, isApp }: user.Publication, all: readonly user.Publication[]): string {
  if (!requiresKey) return 'Anyone';
  const entry = all
    .flatMap((each) => (each.at === at && !each.isSuspended ? each.keys : []))
    .find(({ isPublic }) => isPublic);
  if (entry !== undefined) return entry.sources.length === 0 ? 'Anyone' : `Anyone from ${entry.sources.join(', ')}`;
  const hasKey = keys.some(({ expiresAt, isPublic }) => !isPublic && Date.parse(expiresAt) > Date.now());
  if (isApp) return hasKey ? 'Its users, and clients with a key' : 'Its users';
  return hasKey ? 'Clients with a key' : 'Nobody: it has no valid key';
}
