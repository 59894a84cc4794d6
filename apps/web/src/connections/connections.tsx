import { describeActor } from '@xylem/audit/view';
import { formatTarget } from '@xylem/base';
import { isShareSite } from '@xylem/policy/shares';
import { useSignal } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status/format';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { useEffect } from 'preact/hooks';
import { call } from '../calls.ts';
import { useLive } from '../live.ts';
import { mayAudit, session } from '../session.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { computeRates, formatSize } from './rates.ts';
import type { LiveConnection, Rates } from './rates.ts';
import { Table } from '../ui/table.tsx';

export function ConnectionsScreen() {
  const response = useLive(AccessService.listConnections);
  const [search, rates] = [useSignal(''), useSignal<Rates>(new Map())];
  useEffect(() => {
    let before: readonly LiveConnection[] = [];
    return response.subscribe((now) => {
      rates.value = computeRates(now?.connections ?? [], before);
      before = now?.connections ?? [];
    });
  }, []);
  const { connections: all, omission } = response.value ?? {};
  const found = all?.filter((connection) => keywordsOf(connection).includes(search.value.toLowerCase().trim()));
  const note = response.value && formatTotal(response.value);
  return (
    <Screen title="Connections" note={note} tools={<Search label="Search users and nodes" text={search} />}>
      {omission !== undefined && (
        <p class="remark">
          Incomplete: {mayAudit() ? omission : 'a server is unreachable, so some connections may be missing'}.
        </p>
      )}
      {found === undefined && <LoadingIndicator what="connections" />}
      {found?.length === 0 &&
        (all?.length === 0 ? <NoConnections /> : <Empty title={`No connections match “${search.value}”`}> </Empty>)}
      {found !== undefined && found.length > 0 && <List connections={found} rates={rates.value} />}
    </Screen>
  );
}

function NoConnections() {
  return (
    <Empty title="No open connections">
      <p>
        {mayAudit() ? 'All users’' : 'Your'} terminals, port forwards and other connections appear here while they are
        open.
      </p>
    </Empty>
  );
}

function formatTotal({ connections, leftOut }: access.ListConnectionsResponse): string {
  return connections.length === 0 ? '' : `${connections.length + leftOut} open`;
}

function keywordsOf({ source, target, ...actor }: LiveConnection): string {
  return `${describeActor(actor)} ${targetOf(target)} ${source}`.toLowerCase();
}

function targetOf(target: LiveConnection['target']): string {
  if (target === undefined) return '';
  return isShareSite(target.leaf) ? `a share of port ${target.port}` : formatTarget(target);
}

/** Limits the rendered rows to keep the list responsive. Search finds the rest. */
const MAX_ROWS = 200;

const HEADINGS = [
  'User',
  'To',
  ...['From', 'Open for', 'Sent', 'Received', 'Encryption'].map((extra) => ({ extra })),
  'Throughput',
  { unseen: 'End' },
];

function List({ connections, rates }: { readonly connections: readonly LiveConnection[]; readonly rates: Rates }) {
  return (
    <>
      <Table label="Open connections" headings={HEADINGS}>
        {connections.slice(0, MAX_ROWS).map((connection) => (
          <Row key={connection.id} connection={connection} rate={rates.get(connection.id) ?? 0} />
        ))}
      </Table>
      {connections.length > MAX_ROWS && <p class="more">{connections.length - MAX_ROWS} more. Search to find them.</p>}
    </>
  );
}

function Row({ connection, rate }: { readonly connection: LiveConnection; readonly rate: number }) {
  const { id, user, source, proxy, target, ageMs, upBytes, downBytes, sealed, endToEndSsh } = connection;
  const unsealed = endToEndSsh === true ? 'end to end (SSH)' : <span class="dim">per hop</span>;
  const confirmation = {
    title: `End the connection to ${targetOf(target)}?`,
    verb: 'End',
    consequences: [
      `The connection of ${describeActor(connection)} is reset. A shell or transfer that uses it is interrupted. The user can connect again.`,
    ],
  };
  const end = (): Promise<unknown> => call(AccessService.endConnection, { id });
  return (
    <tr>
      <td class="wrapping">{describeActor(connection)}</td>
      <th scope="row">{targetOf(target)}</th>
      <td class="dim extra wrapping">
        {source}
        {mayAudit() && ` via root proxy ${proxy}`}
      </td>
      <td class="extra">{formatApproximateDuration(Number(ageMs))}</td>
      <td class="extra">{formatSize(Number(upBytes))}</td>
      <td class="extra">{formatSize(Number(downBytes))}</td>
      <td class="extra wrapping">{sealed === true ? 'end to end (sealed)' : unsealed}</td>
      <td>{rate < 1 ? <span class="dim">idle</span> : `${formatSize(rate)}/s`}</td>
      <td>
        {(session.value?.isAdmin === true || session.value?.user === user) && (
          <ConfirmButton confirmation={confirmation} name={targetOf(target)} act={end} />
        )}
      </td>
    </tr>
  );
}
