import { describeActor } from '@xylem/audit/view';
import { formatTarget, errorMessage } from '@xylem/base';
import { signal, useSignal, useSignalEffect } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status/format';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { call } from '../calls.ts';
import { subscribeToMethod } from '../live.ts';
import { mayAudit, session } from '../session.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { reword } from '../ui/reword.ts';
import { computeRates, formatSize } from './rates.ts';
import type { LiveConnection, Rates } from './rates.ts';
import { Table } from '../ui/table.tsx';

const response = signal<access.ListConnectionsResponse | undefined>(undefined);
const search = signal('');
/** Why the last attempt to end a connection failed. */
const problem = signal('');

export function ConnectionsScreen() {
  const rates = useSignal<Rates>(new Map());
  useSignalEffect(() => {
    let before: readonly LiveConnection[] = [];
    const stopRates = response.subscribe((now) => {
      rates.value = computeRates(now?.connections ?? [], before);
      before = now?.connections ?? [];
    });
    const stop = subscribeToMethod(AccessService.listConnections, response);
    return () => {
      stop();
      stopRates();
      problem.value = '';
    };
  });
  const { connections: all, omission } = response.value ?? {};
  const found = all?.filter((connection) => keywordsOf(connection).includes(search.value.toLowerCase().trim()));
  const note = response.value && formatTotal(response.value);
  return (
    <Screen title="Connections" note={note} tools={<Search label="Search users and nodes" text={search} />}>
      {problem.value !== '' && (
        <p class="remark bad" role="alert">
          {reword(problem.value)}
        </p>
      )}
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
  return target === undefined ? '' : formatTarget(target);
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
  const end = async (): Promise<void> => {
    problem.value = await call(AccessService.endConnection, { id }).then(() => '', errorMessage);
  };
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
