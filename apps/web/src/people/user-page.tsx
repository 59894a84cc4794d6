import type { PolicyOutline } from '@xylem/policy/review';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { GrantButton } from '../access-forms/grant-button.tsx';
import { RoleButton } from '../access-forms/role-button.tsx';
import { editUser } from '../administration/user-dialog.tsx';
import { buildUserRow, STATUS_SEVERITY } from '../administration/user-list.ts';
import type { ListedUser } from '../administration/user-list.ts';
import { UserWarnings } from '../administration/users.tsx';
import { call } from '../calls.ts';
import { PublicationTable, usePublications } from '../published/screen.tsx';
import { RunningShares } from '../published/shares.tsx';
import { linkToAccessReport, linkToAudit, linkToRecordingsOf } from '../route.ts';
import { Facts } from '../ui/facts.tsx';
import { fetchOwners, isAuditor } from '../ui/managed.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';
import { findUserUses } from './groups.ts';
import { GroupTags } from './links.tsx';
import { PolicyUses } from './policy-uses.tsx';
import { policyOutline, readNameInPath } from './state.ts';

async function fetchNamedUsers(name: string): Promise<readonly ListedUser[]> {
  const [{ users }, owners] = await Promise.all([
    call(AdminService.listUsers, { name, pageSize: 1, pageToken: '' }),
    fetchOwners('User', name),
  ]);
  return users.map((user) => ({ ...user, owner: owners.get(user.name) }));
}

/** Shows the details of a user or service account at `/users/<name>`. */
export function UserScreen() {
  const name = readNameInPath();
  const query = useQuery([name], () => fetchNamedUsers(name));
  const user = query.value.value?.find((each) => each.name === name);
  const row = user && buildUserRow(user, Date.now());
  const tools = user && (
    <>
      <a class="button" href={linkToAccessReport({ user: name })}>
        Access report
      </a>
      <a class="button" href={linkToAudit('sessions', { user: name })}>
        Sessions
      </a>
      <a class="button" href={linkToRecordingsOf(name)}>
        Recordings
      </a>
      <a class="button" href={linkToAudit('events', { user: name })}>
        Events
      </a>
      {!isAuditor() && (
        <button type="button" class="main" aria-haspopup="dialog" onClick={() => editUser(user)}>
          Edit user
        </button>
      )}
    </>
  );
  return (
    <Screen title={name} note={row && <State mood={STATUS_SEVERITY[row.status]}>{row.status}</State>} tools={tools}>
      <UserWarnings of={user ? [user] : []} />
      <QueryResult query={query} what="the user">
        {() => (user === undefined ? <NoSuchUser /> : <UserSections user={user} />)}
      </QueryResult>
    </Screen>
  );
}

function NoSuchUser() {
  return (
    <Empty title="There is no such user">
      <p>The user was removed, or uses single sign-on and has not signed in yet.</p>
      <a class="button" href="/administration/users">
        List everyone
      </a>
    </Empty>
  );
}

function listGroups({ name, groups, externalGroups }: admin.User, policy: PolicyOutline | undefined): string[] {
  const inPolicy = [...(policy?.groups ?? [])].flatMap(([group, members]) => (members.includes(name) ? [group] : []));
  return [...new Set([...groups, ...externalGroups, ...inPolicy])];
}

function UserSections({ user }: { readonly user: ListedUser }) {
  const publications = usePublications();
  const { role, methods, factors, lastLoginMs } = buildUserRow(user, Date.now());
  const policy = policyOutline.value.value;
  const groups = listGroups(user, policy);
  const uses = policy === undefined ? [] : findUserUses(user.name, groups, policy);
  return (
    <>
      <Facts
        facts={[
          ['Role', role],
          ['Groups', <GroupTags key="groups" groups={groups} />],
          ['Last login', lastLoginMs === 0 ? 'Never' : formatDateTime(lastLoginMs)],
          ['Signs in with', methods],
          ['Second factor', user.details?.isMfaRequired ? `${factors} (required)` : factors],
          ['SSH logins', user.details?.logins.join(', ')],
          ['Identity provider', user.issuer],
          ['Managed in files by', user.owner],
        ]}
      />
      <Section
        title="In the policy"
        description="The access report lists the nodes that these entries cover, and also includes approved requests."
        tools={
          <div class="tools">
            <GrantButton preset={{ subject: `user:${user.name}` }} />
            {policy && <RoleButton subject={`user:${user.name}`} uses={uses} />}
          </div>
        }
      >
        <QueryResult query={policyOutline} what="the policy">
          {() => {
            if (uses.length > 0) return <PolicyUses uses={uses} showsSubject />;
            return <Placeholder>This user has no access yet.</Placeholder>;
          }}
        </QueryResult>
      </Section>
      <Section title="Published ports">
        <QueryResult query={publications} what="published ports">
          {(all) => {
            const own = all.filter((each) => each.user === user.name);
            if (own.length === 0) return <Placeholder>This user has published nothing.</Placeholder>;
            return <PublicationTable publications={own} all={all} />;
          }}
        </QueryResult>
      </Section>
      <RunningShares matches={(share) => share.user === user.name} />
    </>
  );
}
