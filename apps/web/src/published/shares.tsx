/** The running shares, and the policy's entries that allow them. */
import { UserService } from '@xylem/wire/admin';
import type { user } from '@xylem/wire/admin';
import { formatSubjectOf } from '../access-forms/role-button.tsx';
import { describeWays, SharingButton } from '../access-forms/sharing-button.tsx';
import { fetchShares } from '../administration/lists.ts';
import { shortenSubject } from '../apps/edits.ts';
import { call } from '../calls.ts';
import { UserLink } from '../people/links.tsx';
import { policyOutline } from '../people/state.ts';
import { session } from '../session.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';

export function RunningShares({ matches }: { readonly matches: (share: user.Share) => boolean }) {
  return (
    <Section title="Running shares" description="Ports of users' own computers, for as long as xylem share runs there.">
      <QueryResult query={useQuery([], fetchShares)} what="shares">
        {(all) => {
          const found = all.filter(matches);
          if (found.length === 0) return <Placeholder>No running shares.</Placeholder>;
          return (
            <PagedTable label="Shares" headings={['Address', 'Open to', { unseen: 'Actions' }]} items={found}>
              {(share) => <ShareRow key={share.host} share={share} />}
            </PagedTable>
          );
        }}
      </QueryResult>
    </Section>
  );
}

function ShareRow({ share }: { readonly share: user.Share }) {
  const { host, url, user: owner, port, audience, hasKey, isPublic, startedAtMs } = share;
  const confirmation = {
    title: `End ${host}?`,
    consequences: [
      `Its connections close, and the command exits. ${owner} can share again while the policy allows it.`,
    ],
    verb: 'End',
  };
  return (
    <tr>
      <th scope="row" class="wrap">
        <a href={url} target="_blank" rel="noreferrer">
          {host}
        </a>
        <small>
          Port {port} of <UserLink name={owner} />, since {formatDateTime(startedAtMs)}
        </small>
      </th>
      <td class="wrap">
        {isPublic ? (
          <State mood="partly">Public: anyone, without a sign-in</State>
        ) : (
          [owner, ...audience.map(shortenSubject), ...(hasKey ? ['anyone with its key'] : [])].join(', ')
        )}
      </td>
      <td class="row-actions">
        {(session.value?.isAdmin || session.value?.user === owner) && (
          <ConfirmButton
            confirmation={confirmation}
            name={host}
            act={() => call(UserService.endShare, { host, runId: '' })}
          />
        )}
      </td>
    </tr>
  );
}

export function SharingPolicy() {
  return (
    <Section title="Who may share" tools={<SharingButton />}>
      <QueryResult query={policyOutline} what="the policy">
        {({ uses }) => {
          const rows = uses.flatMap((use) =>
            use.sharing ? { subject: formatSubjectOf(use), entry: use.sharing } : [],
          );
          if (rows.length === 0) return <Placeholder>Nobody may share yet.</Placeholder>;
          return (
            <PagedTable label="Who may share" headings={['Who', 'How', { unseen: 'Actions' }]} items={rows}>
              {({ subject, entry }) => (
                <tr>
                  <th scope="row" class="wrap">
                    {shortenSubject(subject)}
                    <small>under {entry.domain}</small>
                  </th>
                  <td class="wrap">{describeWays(entry.ways)}</td>
                  <td class="row-actions">
                    <SharingButton subject={subject} entry={entry} />
                  </td>
                </tr>
              )}
            </PagedTable>
          );
        }}
      </QueryResult>
    </Section>
  );
}
