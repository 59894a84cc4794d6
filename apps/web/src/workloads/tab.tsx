/**
 * Lists service accounts, API keys and workload rules. Only the CLI can change them; see "Workloads" in the security
 * model.
 */
import type { workload } from '@xylem/wire/admin';
import type { ComponentProps } from 'preact';
import { fetchApiKeys, fetchServiceAccounts, fetchWorkloadRules } from '../administration/lists.ts';
import { CommandButton } from '../commands/command-button.tsx';
import * as recipes from '../commands/recipes.ts';
import { GroupTags, UserLink } from '../people/links.tsx';
import { isAuditor } from '../ui/managed.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { formatRelativeTime } from '../ui/time.ts';
import { EXPIRY_WARNING_MS } from '@xylem/status/problems';

function Change(props: ComponentProps<typeof CommandButton>) {
  return isAuditor() ? null : <CommandButton {...props} />;
}

export function WorkloadsTab() {
  return (
    <>
      <Section
        title="Service accounts"
        description="Users for CI jobs and scripts. The policy applies to them as it does to people."
        tools={<Change label="Add a service account" recipe={recipes.ADD_SERVICE_ACCOUNT} />}
      >
        <QueryResult query={useQuery([], fetchServiceAccounts)} what="service accounts">
          {(all) => <Accounts all={all} />}
        </QueryResult>
      </Section>
      <Section
        title="API keys"
        description="Secrets with which a program logs in as a service account."
        tools={<Change label="Create an API key" recipe={recipes.ADD_API_KEY} />}
      >
        <QueryResult query={useQuery([], fetchApiKeys)} what="API keys">
          {(all) => <Keys all={all} />}
        </QueryResult>
      </Section>
      <Section
        title="Workload rules"
        description="Admit CI jobs and pods by their OIDC ID tokens, without a stored secret."
        tools={<Change label="Add a workload rule" recipe={recipes.ADD_WORKLOAD_RULE} />}
      >
        <QueryResult query={useQuery([], fetchWorkloadRules)} what="workload rules">
          {(all) => <Rules all={all} />}
        </QueryResult>
      </Section>
    </>
  );
}

function Accounts({ all }: { readonly all: readonly workload.ServiceAccount[] }) {
  if (all.length === 0) return <Placeholder>No service accounts yet.</Placeholder>;
  const headings = ['Name', 'Groups', { extra: 'Status' }, { unseen: 'Actions' }];
  return (
    <PagedTable label="Service accounts" headings={headings} items={all}>
      {({ name, groups, disabled }) => (
        <tr key={name}>
          <th scope="row" class="wrap">
            <UserLink name={name} />
          </th>
          <td>
            <GroupTags groups={groups} />
          </td>
          <td class="extra">
            <State mood={disabled ? 'bad' : 'good'}>{disabled ? 'Disabled' : 'Active'}</State>
          </td>
          <td class="row-actions">
            <Change label="Remove" name={name} recipe={recipes.removeServiceAccount(name)} />
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function Keys({ all }: { readonly all: readonly workload.ApiKey[] }) {
  if (all.length === 0) return <Placeholder>No API keys yet.</Placeholder>;
  const headings = ['Key', { extra: 'Created' }, { extra: 'Last used' }, 'Expires', { unseen: 'Actions' }];
  return (
    <PagedTable label="API keys" headings={headings} items={all}>
      {({ id, account, createdAtMs, createdBy, lastUsedAtMs, expiresAtMs }) => (
        <tr key={id}>
          <th scope="row" class="wrap">
            <UserLink name={account} />
            <small>
              <code>{id}</code>
            </small>
          </th>
          <td class="dim extra">
            {formatRelativeTime(createdAtMs)} by {createdBy.replace(/^user\//, '')}
          </td>
          <td class="dim extra">{lastUsedAtMs === 0n ? 'Never' : formatRelativeTime(lastUsedAtMs)}</td>
          <td>
            <Expiry atMs={Number(expiresAtMs)} />
          </td>
          <td class="row-actions">
            {expiresAtMs > Date.now() && <Change label="Rotate" name={id} recipe={recipes.rotateApiKey(id)} />}
            <Change label="Revoke" name={id} recipe={recipes.revokeApiKey(id)} />
          </td>
        </tr>
      )}
    </PagedTable>
  );
}

function Expiry({ atMs }: { readonly atMs: number }) {
  const leftMs = atMs - Date.now();
  if (leftMs <= 0) return <State mood="bad">Expired</State>;
  if (leftMs < EXPIRY_WARNING_MS) return <State mood="partly">{formatRelativeTime(atMs)}</State>;
  return <span class="dim">{formatRelativeTime(atMs)}</span>;
}

function Rules({ all }: { readonly all: readonly workload.WorkloadRule[] }) {
  if (all.length === 0) return <Placeholder>No workload rules yet.</Placeholder>;
  return (
    <PagedTable label="Workload rules" headings={['Rule', 'Matches', { unseen: 'Actions' }]} items={all}>
      {({ name, issuer, audience, claims, account, leaf, labels }) => (
        <tr key={name}>
          <th scope="row" class="wrap">
            {name}
            <small>
              {account === '' ? `Joins as site ${[leaf, ...labels].join(' ')}` : 'Logs in as '}
              {account !== '' && <UserLink name={account} />}
            </small>
          </th>
          <td class="wrap">
            {claims.map(({ claim, patterns }) => (
              <div key={claim}>
                <code>
                  {claim} = {patterns.join(' or ')}
                </code>
              </div>
            ))}
            <small>
              From {issuer}, for {audience}
            </small>
          </td>
          <td class="row-actions">
            <Change label="Remove" name={name} recipe={recipes.removeWorkloadRule(name)} />
          </td>
        </tr>
      )}
    </PagedTable>
  );
}
