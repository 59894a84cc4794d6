import { describeIdleTraffic, formatApproximateDuration } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { formatSize } from '../connections/rates.ts';
import { mayAudit } from '../session.ts';
import { Facts } from '../ui/facts.tsx';
import { State } from '../ui/state.tsx';
import type { Severity } from '../ui/state.tsx';
import { Table } from '../ui/table.tsx';
import { formatDateTime } from '../ui/time.ts';
import { MinuteChart } from './chart.tsx';
import { combineSamples, formatLatency, sumSeries } from './history.ts';

const TUNNEL_STATES = new Map<string, readonly [Severity, string]>([
  ['claimed', ['good', 'Active']],
  ['standby', ['none', 'Spare']],
  ['draining', ['partly', 'Draining']],
]);

interface DetailsProps {
  readonly response: access.GetMachineResponse;
}

export function MachineFacts({ response: { machine, reports, clockMs } }: DetailsProps) {
  const seen = reports.filter(({ seenAtMs }) => seenAtMs > 0n).toSorted((a, b) => Number(b.seenAtMs - a.seenAtMs));
  const [latest] = seen;
  const current = seen.filter(({ tunnels }) => tunnels.length > 0);
  const sources = (current.length > 0 ? current : seen.slice(0, 1)).map(({ source }) => hostOf(source));
  const facts = [
    ['Last seen', describeLastSeen(machine?.offline, Number(clockMs))],
    ['Operating system', latest === undefined ? 'Unknown' : (latest.host?.os ?? 'Not reported by this agent version')],
    ['Agent version', latest?.software || machine?.version || 'Unknown'],
    ['Connects from', [...new Set(sources)].join('\n') || 'Unknown'],
    ['Idle traffic', describeIdleTraffic(current.flatMap(({ tunnels }) => tunnels)).join('\n')],
    ['Host name', latest?.host?.name],
    ['Local addresses', latest?.host?.addresses.join('\n')],
  ] as const;
  return <Facts facts={facts} />;
}

/** Extracts the IP address from `host:port`, or from `host:port via p2` for a relayed tunnel. */
function hostOf(address: string): string {
  return address.replace(/:\d+(?: via .*)?$/, '').replace(/^\[|\]$/g, '');
}

function describeLastSeen(offline: access.MachineAbsence | undefined, nowMs: number): string {
  if (offline === undefined) return 'Connected now';
  if (offline.lastProxy === '') return 'Never';
  return formatDateTime(nowMs - Number(offline.absentMs));
}

export function MachineCharts({ response }: DetailsProps) {
  const { up, down, latency } = combineSamples(response);
  const lastLatency = latency.findLast((value) => value !== undefined);
  const missing = response.reports.filter(({ answered }) => !answered).map(({ proxy }) => proxy);
  return (
    <>
      <div class="minute-charts">
        <MinuteChart title="Traffic to nodes" headline={formatSize(sumSeries(up))} values={up} format={formatRate} />
        <MinuteChart
          title="Traffic from nodes"
          headline={formatSize(sumSeries(down))}
          values={down}
          format={formatRate}
        />
        <MinuteChart
          title="Latency"
          headline={lastLatency === undefined ? '–' : formatLatency(lastLatency)}
          values={latency}
          format={formatLatency}
        />
      </div>
      {missing.length > 0 && mayAudit() && (
        <p class="dim">The charts omit root proxies that did not respond or need an upgrade: {missing.join(', ')}.</p>
      )}
    </>
  );
}

function formatRate(bytesPerMinute: number): string {
  return `${formatSize(bytesPerMinute)}/min`;
}

export function MachineTunnels({ response: { reports } }: DetailsProps) {
  const headings = [
    'Root proxy',
    'State',
    { extra: 'Route' },
    { extra: 'Open for' },
    { extra: 'Connections' },
    'Latency',
  ];
  return (
    <Table label="Tunnels" headings={headings}>
      {reports.flatMap(({ proxy, answered, tunnels }) =>
        tunnels.length > 0 ? (
          tunnels.map((tunnel, index) => <TunnelRow key={`${proxy} ${index}`} proxy={proxy} tunnel={tunnel} />)
        ) : (
          <tr key={proxy}>
            <th scope="row">{proxy}</th>
            <td>
              <State mood="none">{answered ? 'No tunnel' : 'Unknown'}</State>
            </td>
            <td class="extra" colSpan={3} />
            <td />
          </tr>
        ),
      )}
    </Table>
  );
}

function TunnelRow({ proxy, tunnel }: { readonly proxy: string; readonly tunnel: access.MachineTunnel }) {
  const { state, via, ageMs, openConnections, roundTripMs } = tunnel;
  const [severity, label] = TUNNEL_STATES.get(state) ?? ['none', state];
  return (
    <tr>
      <th scope="row">{proxy}</th>
      <td>
        <State mood={severity}>{label}</State>
      </td>
      <td class="dim extra">{via === '' ? 'Direct' : `Relayed through ${via}`}</td>
      <td class="extra">{formatApproximateDuration(Number(ageMs))}</td>
      <td class="extra">{openConnections}</td>
      <td>{roundTripMs === undefined ? '–' : formatLatency(roundTripMs)}</td>
    </tr>
  );
}
