import { formatApproximateDuration } from '@xylem/status/format';
import { AdminService, admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { CommandButton } from '../commands/command-button.tsx';
import { ADD_FLEET_TOKEN } from '../commands/recipes.ts';
import { formatMachineName } from '../sites/sites.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { isAuditor } from '../ui/managed.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { formatRelativeTime } from '../ui/time.ts';
import { fetchTokens } from './lists.ts';

const MS_PER_SECOND = 1_000;

/** Lists the fleet tokens and join tokens that can still be used. */
export function TokensTab() {
  const create = !isAuditor() && <CommandButton label="Create a fleet token" recipe={ADD_FLEET_TOKEN} />;
  return (
    <QueryResult query={useQuery([], fetchTokens)} what="tokens">
      {(all) => (
        <>
          <Section title="Fleet tokens" description="One token with which many devices join." tools={create}>
            <TokenTable noun="fleet token" shown={all.filter(({ fleet }) => fleet !== undefined)} />
          </Section>
          <Section
            title="Unused join tokens"
            description="Each admits one machine. “Add a site” and “Add a machine” create one."
          >
            <TokenTable noun="join token" shown={all.filter(({ fleet }) => fleet === undefined)} />
          </Section>
        </>
      )}
    </QueryResult>
  );
}

function TokenTable({ noun, shown }: { readonly noun: string; readonly shown: readonly admin.Token[] }) {
  if (shown.length === 0) return <Placeholder>No {noun}s.</Placeholder>;
  const uses = shown.some(({ fleet }) => fleet !== undefined) ? ['Used'] : [];
  const headings = ['Joins as', { extra: 'Labels' }, ...uses, { extra: 'Token' }, 'Expires', { unseen: 'Delete' }];
  return (
    <PagedTable label={`List of ${noun}s`} headings={headings} items={shown}>
      {(token) => <TokenRow key={token.fingerprint} noun={noun} token={token} />}
    </PagedTable>
  );
}

function describeHolder({ role, leaf, name }: admin.Token): string {
  if (role === admin.Role.ROLE_PROXY) return `Root proxy ${name}`;
  return name === '' ? leaf : formatMachineName({ leaf, agent: name });
}

function describeTerms({ fleet, sourceRanges }: admin.Token): string {
  const ephemeralMs = (fleet?.ephemeralSeconds ?? 0) * MS_PER_SECOND;
  const terms = [
    fleet?.requireApproval && 'Needs approval',
    fleet?.shared && 'One shared site',
    ephemeralMs > 0 && `Removed after ${formatApproximateDuration(ephemeralMs)} offline`,
    sourceRanges?.ranges.length && `Only from ${sourceRanges.ranges.join(', ')}`,
  ];
  return terms.filter(Boolean).join(' · ');
}

function TokenRow({ noun, token }: { readonly noun: string; readonly token: admin.Token }) {
  const { fingerprint, labels, createdBy, expiresAtMs, fleet } = token;
  const confirmation = {
    title: `Delete ${noun} ${fingerprint}?`,
    verb: 'Delete',
    consequences: ['No machine can join with this token any more. Machines that have already joined are not affected.'],
  };
  const remove = async (): Promise<void> => {
    if (!(await call(AdminService.removeToken, { fingerprint })).removed)
      throw new Error('The token was already gone. A machine may have joined with it, so check under Machines.');
  };
  return (
    <tr>
      <th scope="row" class="wrap">
        {describeHolder(token)}
        <small>{describeTerms(token)}</small>
      </th>
      <td class="extra">
        <span class="tags">
          {labels?.pairs.map((label) => (
            <span key={label} class="label-tag">
              {label}
            </span>
          ))}
        </span>
      </td>
      {fleet && (
        <td>
          <progress class="meter extra" aria-hidden="true" value={fleet.uses} max={fleet.maxUses} />
          {fleet.uses} of {fleet.maxUses}
        </td>
      )}
      <td class="extra">
        <code>{fingerprint}</code>
        <small>by {createdBy.replace(/^user\//, '')}</small>
      </td>
      <td class="dim">{formatRelativeTime(expiresAtMs)}</td>
      <td class="row-actions">
        {!isAuditor() && <ConfirmButton confirmation={confirmation} name={fingerprint} act={remove} />}
      </td>
    </tr>
  );
}
