import {
  describeAccounts,
  describeConditions,
  describeLimits,
  describeReportPorts,
  formatReportTarget,
} from '@xylem/audit/access-report';
import { isShareSite } from '@xylem/policy/shares';
import type { admin } from '@xylem/wire/admin';
import type { ComponentChildren } from 'preact';
import { ShortList } from '../machines/short-list.tsx';
import { linkToAudit, linkToRequest, linkToUser } from '../route.ts';
import { Table } from '../ui/table.tsx';
import { formatDateTime, localizeTimes } from '../ui/time.ts';

type Row = admin.AccessReportRow;

const HEADINGS = ['Rule', 'Users', 'Nodes', 'Allows', 'When'];

export function ReportTable({ label, rows }: { readonly label: string; readonly rows: readonly Row[] }) {
  return (
    <ShortList items={rows} noun="row">
      {(shown) => (
        <Table label={label} headings={HEADINGS}>
          {shown.map((row, index) => (
            <ReportRow key={index} row={row} />
          ))}
        </Table>
      )}
    </ShortList>
  );
}

function ReportRow({ row }: { readonly row: Row }) {
  const accounts = describeAccounts(row);
  return (
    <tr>
      <th scope="row">
        {row.rule}
        <Note text={row.scope} />
      </th>
      <td data-heading="Users">
        <Entries items={row.users} count={row.userCount} noun="user" render={(user) => <ReportUser user={user} />} />
      </td>
      <td data-heading="Nodes">
        <Entries
          items={row.targets}
          count={row.targetCount}
          noun="node"
          render={(target) => (
            <>
              {formatReportTarget(target)}
              <Note text={describeLimits(target)} />
            </>
          )}
        />
      </td>
      <td data-heading="Allows">
        <p>Ports: {describeReportPorts(row)}</p>
        {accounts.length > 0 && <p>Accounts: {accounts.join(', ')}</p>}
        {row.kubernetesGroups.length > 0 && <p>Kubernetes groups: {row.kubernetesGroups.join(', ')}</p>}
        {row.databaseRoles.length > 0 && <p>Database roles: {row.databaseRoles.join(', ')}</p>}
        {row.databaseRoles.length > 0 && <p>Databases: {row.databases.join(', ') || 'all'}</p>}
        {row.publishedAt !== '' && <p>Published at {row.publishedAt}</p>}
        {describeConditions(row).map((text) => (
          <Note key={text} text={text} />
        ))}
      </td>
      <td data-heading="When">
        <Validity row={row} />
      </td>
    </tr>
  );
}

function Validity({ row }: { readonly row: Row }) {
  const { expiresAt, request, approvedBy, reason, approvers, maxDuration } = row;
  const isShare = row.targets.some(({ site }) => isShareSite(site));
  return (
    <>
      {approvers.length > 0 && (
        <p>
          For up to {maxDuration}, if {approvers.join(' or ')} approves
        </p>
      )}
      {expiresAt !== '' && (
        <p>
          Expiry: <time dateTime={expiresAt}>{formatDateTime(expiresAt)}</time>
        </p>
      )}
      {expiresAt === '' && approvers.length === 0 && <p>{isShare ? 'While the share runs' : 'No expiry'}</p>}
      <Note text={describeLimits(row) && `In effect ${describeLimits(row)}`} />
      {request !== '' && (
        <>
          <p>
            <a href={linkToRequest(request)}>Request {request}</a>, approved by {approvedBy}
          </p>
          <Note text={reason} />
          <a href={linkToAudit('sessions', { request })} aria-label={`Sessions of request ${request}`}>
            Sessions
          </a>
        </>
      )}
    </>
  );
}

export function ReportUser({ user }: { readonly user: admin.AccessReportUser }) {
  const groups = user.via.filter((subject) => !subject.startsWith('user:'));
  const notes = [...(user.kind === 'service-account' ? ['service account'] : []), ...groups];
  return (
    <>
      <a href={linkToUser(user.name)}>{user.name}</a> <span class="dim">{notes.join(', ')}</span>
      <Note text={describeLimits(user)} />
    </>
  );
}

interface EntriesProps<Item> {
  readonly items: readonly Item[];
  /** Total number of items, including those that the registry omitted from `items`. */
  readonly count: number;
  readonly noun: string;
  readonly render: (item: Item) => ComponentChildren;
}

function Entries<Item>({ items, count, noun, render }: EntriesProps<Item>) {
  return (
    <>
      <ShortList items={items} noun={count > items.length ? `listed ${noun}` : noun}>
        {(shown) => (
          <ul>
            {shown.map((item, index) => (
              <li key={index}>{render(item)}</li>
            ))}
          </ul>
        )}
      </ShortList>
      {count > items.length && <Note text={`${count.toLocaleString('en')} in all; the CSV lists every one`} />}
    </>
  );
}

function Note({ text }: { readonly text: string }) {
  return text === '' ? null : <p class="dim">{localizeTimes(text)}</p>;
}
