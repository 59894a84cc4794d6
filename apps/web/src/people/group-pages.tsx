import { useSignal } from '@preact/signals';
import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { ComponentChildren } from 'preact';
import { GrantButton } from '../access-forms/grant-button.tsx';
import { RoleButton } from '../access-forms/role-button.tsx';
import { AccountForm } from '../account/form.tsx';
import { createUpdate } from '../administration/user-form.ts';
import { confirmUserUpdate, readAgain } from '../administration/user-review.tsx';
import { users } from '../administration/users.tsx';
import { call } from '../calls.ts';
import { linkToAccessReport, linkToGroup, navigate } from '../route.ts';
import { formatCount } from '../sites/sites.ts';
import { onThisPage, useAction } from '../ui/action.ts';
import { Field } from '../ui/field.tsx';
import { Icon } from '../ui/icon.tsx';
import { isAuditor } from '../ui/managed.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Problem } from '../ui/problem.tsx';
import { QueryResult } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { State } from '../ui/state.tsx';
import { buildGroups, ROLE_NAMES, SOURCE_NAMES } from './groups.ts';
import type { Group } from './groups.ts';
import { UserLink } from './links.tsx';
import { PolicyUses } from './policy-uses.tsx';
import { policyOutline, readNameInPath } from './state.ts';

/** Lists the groups at `/groups`, and shows a group's details at `/groups/<name>`. */
export function GroupsScreen() {
  const name = readNameInPath();
  return name === '' ? <GroupList /> : <GroupPage name={name} />;
}

function WithGroups({ children }: { readonly children: (groups: readonly Group[]) => ComponentChildren }) {
  return (
    <QueryResult query={users} what="groups">
      {(all) => (
        <QueryResult query={policyOutline} what="the policy">
          {(policy) => children(buildGroups(all, policy))}
        </QueryResult>
      )}
    </QueryResult>
  );
}

function GroupList() {
  const search = useSignal('');
  const text = search.value.trim().toLowerCase();
  return (
    <Screen
      title="Groups"
      tools={
        <>
          <Search label="Search groups" text={search} />
          <AddMemberButton />
        </>
      }
    >
      <WithGroups>
        {(groups) => {
          const found = groups.filter(({ name }) => name.toLowerCase().includes(text));
          if (found.length > 0) return <GroupTable key={text} groups={found} />;
          return (
            <Empty title={groups.length === 0 ? 'No groups yet' : 'No groups match'}>
              <p>A group exists once a user belongs to it or the policy names it.</p>
            </Empty>
          );
        }}
      </WithGroups>
    </Screen>
  );
}

function GroupTable({ groups }: { readonly groups: readonly Group[] }) {
  return (
    <PagedTable label="Groups" headings={['Group', 'Members', 'In the policy']} items={groups}>
      {({ name, members, uses }) => (
        <tr key={name}>
          <th scope="row" class="wrap">
            <a href={linkToGroup(name)}>{name}</a>
          </th>
          <td>{members.size.toLocaleString('en')}</td>
          <td class="dim wrap">
            {[...new Set(uses.map(({ role }) => ROLE_NAMES[role]))].join(' · ') || (
              <State mood="partly">Not named</State>
            )}
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function GroupPage({ name }: { readonly name: string }) {
  return (
    <Screen title={name} note="Group" tools={<AddMemberButton group={name} />}>
      <WithGroups>
        {(groups) => {
          const group = groups.find((each) => each.name === name) ?? { name, members: new Map(), uses: [] };
          return (
            <>
              <Section
                title="In the policy"
                tools={
                  <div class="tools">
                    <GrantButton preset={{ subject: `group:${name}` }} />
                    <RoleButton subject={`group:${name}`} uses={group.uses} />
                  </div>
                }
              >
                {group.uses.length > 0 ? (
                  <PolicyUses uses={group.uses} />
                ) : (
                  <Placeholder>This group has no access yet.</Placeholder>
                )}
              </Section>
              <Section title={formatCount(group.members.size, 'member')}>
                <Members group={group} />
              </Section>
            </>
          );
        }}
      </WithGroups>
    </Screen>
  );
}

/** Resolves with false if the administrator declines the review. */
async function setMembership(shown: admin.User, group: string, isMember: boolean): Promise<boolean> {
  const user = await readAgain(shown);
  if (user.groups.includes(group) === isMember) return true;
  const groups = isMember ? { addGroups: [group] } : { removeGroups: [group] };
  const update = createUpdate(user.name, { ...groups, expectedId: user.details?.id });
  const question = isMember
    ? { title: `Add ${user.name} to ${group}?`, verb: 'Add' }
    : { title: `Remove ${user.name} from ${group}?`, verb: 'Remove' };
  if (!(await confirmUserUpdate(user, update, question))) return false;
  await call(AdminService.updateUser, update);
  return true;
}

function Members({ group }: { readonly group: Group }) {
  const { run, error } = useAction();
  if (group.members.size === 0) return <Placeholder>Nobody is known to be in this group.</Placeholder>;
  const headings = ['User', { extra: 'Member through' }, { unseen: 'Actions' }];
  const byName = new Map(users.value.value?.map((user) => [user.name, user]));
  const rows = Array.from(group.members, ([name, sources]) => ({ name, sources, user: byName.get(name) }));
  return (
    <>
      <Problem of={error} />
      <PagedTable label="Members" headings={headings} items={rows}>
        {({ name, sources, user }) => (
          <tr key={name}>
            <th scope="row" class="wrap">
              <UserLink name={name} />
            </th>
            <td class="dim extra">
              {sources.map((source) => SOURCE_NAMES[source]).join(', ')}
              {user?.owner !== undefined && ' (managed in files)'}
            </td>
            <td class="row-actions">
              <a class="button" href={linkToAccessReport({ user: name })} aria-label={`Access report: ${name}`}>
                Access report
              </a>
              {!isAuditor() && user && user.owner === undefined && sources.includes('record') && (
                <button
                  type="button"
                  aria-haspopup="dialog"
                  aria-label={`Remove: ${name}`}
                  onClick={() => run(() => setMembership(user, group.name, false))}
                >
                  Remove
                </button>
              )}
            </td>
          </tr>
        )}
      </PagedTable>
    </>
  );
}

/** Without `group`, it creates a group, which comes into being with its first member. */
function AddMemberButton({ group }: { readonly group?: string }) {
  if (isAuditor()) return null;
  const open = async (): Promise<void> => {
    const title = group === undefined ? 'Create a group' : `Add a member to ${group}`;
    const joined = await showDialog<string>(title, (done) => <MemberForm group={group} onDone={done} />);
    if (joined !== undefined && group === undefined) navigate(linkToGroup(joined));
  };
  return (
    <button type="button" class="main" aria-haspopup="dialog" onClick={() => void open()}>
      <Icon name="plus" />
      {group === undefined ? 'Create a group' : 'Add a member'}
    </button>
  );
}

function MemberForm({
  group,
  onDone,
}: {
  readonly group: string | undefined;
  readonly onDone: (group: string) => void;
}) {
  const all = users.value.value ?? [];
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const [typed, joined] = [valueOf('user').trim(), group ?? normalizeGroupName(valueOf('group')) ?? valueOf('group')];
    await onThisPage(users.refresh());
    const user = users.value.value?.find(({ name }) => name === normalizeUserName(typed));
    if (user === undefined)
      throw (
        (users.error.value as Error | undefined) ?? new Error(`There is no user ${typed}. Invite them under Users.`)
      );
    if (user.owner !== undefined)
      throw new Error(`Files manage ${user.name} (owner: ${user.owner}). Edit those files and run xylem apply.`);
    if (await setMembership(user, joined, true)) onDone(joined);
  };
  return (
    <AccountForm verb={group === undefined ? 'Create' : 'Add'} onSubmit={submit}>
      {group === undefined && <Field label="Name" name="group" required autofocus />}
      <Field
        label={group === undefined ? 'First member' : 'User'}
        name="user"
        suggestions={all.flatMap(({ name, groups }) => (groups.includes(group ?? '') ? [] : name))}
        required
        autofocus={group !== undefined}
      />
    </AccountForm>
  );
}
