import { useSignal } from '@preact/signals';
import { normalizeUserName } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { ComponentChildren } from 'preact';
import { confirmMembership } from '../access-forms/preview.tsx';
import { GrantButton } from '../access-forms/grant-button.tsx';
import { RoleButton } from '../access-forms/role-button.tsx';
import { AccountForm } from '../account/form.tsx';
import { confirmChange } from '../administration/user-dialog.tsx';
import { owners, users } from '../administration/users.tsx';
import { call } from '../calls.ts';
import { linkToAccessReport, linkToGroup } from '../route.ts';
import { formatCount } from '../sites/sites.ts';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { Icon } from '../ui/icon.tsx';
import { isAuditor } from '../ui/managed.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { buildGroups, ROLE_NAMES, SOURCE_NAMES } from './groups.ts';
import type { Group } from './groups.ts';
import { UserLink } from './links.tsx';
import { PolicyUses } from './policy-uses.tsx';
import { policyOutline, readNameInPath } from './state.ts';

/** Lists the groups at `/groups`, and shows a group's details at `/groups/<name>`. */
export function GroupsScreen() {
  const name = readNameInPath();
  return name === '' ? <GroupList /> : <GroupPage key={name} name={name} />;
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
    <Screen title="Groups" tools={<Search label="Search groups" text={search} />}>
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
  const isAdding = useSignal(false);
  const add = !isAuditor() && (
    <button type="button" class="main" aria-haspopup="dialog" onClick={() => (isAdding.value = true)}>
      <Icon name="plus" />
      Add a member
    </button>
  );
  return (
    <Screen title={name} note="Group" tools={add}>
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
                    <RoleButton subject={`group:${name}`} />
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
      {isAdding.value && <AddMemberDialog group={name} onClose={() => (isAdding.value = false)} />}
    </Screen>
  );
}

const NO_CHANGE = {
  addGroups: [],
  removeGroups: [],
  addLogins: [],
  removeLogins: [],
  addSshKeys: [],
  removeSshKeys: [],
};

async function removeMember(group: string, name: string): Promise<void> {
  const groups = users.value.value?.find((each) => each.name === name)?.groups.filter((each) => each !== group) ?? [];
  const confirmation = {
    title: `Remove ${name} from ${group}?`,
    verb: 'Remove',
    consequences: [
      `The policy rules for ${group} no longer apply to this user, unless single sign-on or the policy also makes the user a member.`,
    ],
  };
  if (!(await confirmChange(confirmation, { name, deactivate: false, groups }))) return;
  await users.change(() => call(AdminService.updateUser, { ...NO_CHANGE, name, password: '', removeGroups: [group] }));
}

function Members({ group }: { readonly group: Group }) {
  if (group.members.size === 0) return <Placeholder>Nobody is known to be in this group.</Placeholder>;
  const headings = ['User', { extra: 'Member through' }, { unseen: 'Actions' }];
  return (
    <PagedTable label="Members" headings={headings} items={[...group.members]}>
      {([name, sources]) => (
        <tr key={name}>
          <th scope="row" class="wrap">
            <UserLink name={name} />
          </th>
          <td class="dim extra">
            {sources.map((source) => SOURCE_NAMES[source]).join(', ')}
            {owners.value.has(name) && ' (managed in files)'}
          </td>
          <td class="row-actions">
            <a class="button" href={linkToAccessReport({ user: name })} aria-label={`Access report: ${name}`}>
              Access report
            </a>
            {!isAuditor() && sources.includes('record') && !owners.value.has(name) && (
              <button
                type="button"
                aria-haspopup="dialog"
                aria-label={`Remove: ${name}`}
                onClick={() => void users.reportErrors(() => removeMember(group.name, name))}
              >
                Remove
              </button>
            )}
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function AddMemberDialog({ group, onClose }: { readonly group: string; readonly onClose: () => void }) {
  const submit = async (valueOf: (name: string) => string): Promise<void> => {
    const typed = valueOf('user').trim();
    const name = normalizeUserName(typed) ?? typed;
    const owner = owners.value.get(name);
    if (owner !== undefined)
      throw new Error(`${name} is managed in files (owner: ${owner}). Edit those files and run xylem apply.`);
    if (!(await confirmMembership(name, group))) return;
    await call(AdminService.updateUser, { ...NO_CHANGE, name, password: '', addGroups: [group] });
    onClose();
    await users.refresh();
  };
  return (
    <Dialog title={`Add a member to ${group}`} onClose={onClose}>
      <AccountForm verb="Add" onSubmit={submit}>
        <Field
          label="User"
          name="user"
          suggestions={users.value.value?.flatMap(({ name, groups }) => (groups.includes(group) ? [] : name)) ?? []}
          required
          autofocus
        />
      </AccountForm>
    </Dialog>
  );
}
