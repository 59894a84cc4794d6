import { useSignal } from '@preact/signals';
import { AccessService } from '@xylem/wire/access';
import { UpgradeService } from '@xylem/wire/upgrade';
import { call } from '../calls.ts';
import { CommandButton } from '../commands/command-button.tsx';
import { UPGRADE_MACHINES } from '../commands/recipes.ts';
import { machineList, sites } from '../live.ts';
import { formatCount, formatMachineName, linkToMachine } from '../sites/sites.ts';
import { isAuditor } from '../ui/managed.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Explanation } from '../ui/problem.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import type { Severity } from '../ui/state.tsx';
import { describeUpgrades, findServerVersion } from '@xylem/status/upgrades';
import type { MachineUpgrade, UpgradeProgress } from '@xylem/status/upgrades';
import './upgrades.css';

const REFRESH_MS = 3_000;
const STATES: Readonly<Record<MachineUpgrade['state'], readonly [Severity, string]>> = {
  failed: ['bad', ''],
  upgrading: ['partly', ''],
  behind: ['none', 'Older version'],
  manual: ['none', 'Upgrade by hand'],
  current: ['good', 'Up to date'],
};

/** Fetches the version and upgrade state of every online machine from the root proxies. */
async function fetchUpgradeProgress(): Promise<UpgradeProgress> {
  const { machines, proxies } = machineList.peek() ?? (await call(AccessService.listMachines, {}));
  const connected = machines.filter(({ offline }) => !offline);
  return describeUpgrades(
    connected,
    (request) => call(UpgradeService.describeAgents, request),
    findServerVersion(proxies),
  );
}

/** Shows which versions the machines run, and follows an upgrade that the CLI has started. */
export function UpgradesTab() {
  const progress = useQuery([], fetchUpgradeProgress, REFRESH_MS);
  const search = useSignal('');
  const offline = sites.value?.flatMap(({ machines }) => machines).filter((machine) => machine.offline).length ?? 0;
  const start = !isAuditor() && <CommandButton label="Upgrade machines" recipe={UPGRADE_MACHINES} />;
  const description = offline === 0 ? 'Of all machines.' : `Without ${formatCount(offline, 'offline machine')}.`;
  return (
    <QueryResult query={progress} what="versions">
      {(now) => (
        <>
          <Section title="Agent versions" description={description} tools={start}>
            {now.machines.length === 0 ? <Placeholder>No machine is online.</Placeholder> : <Versions progress={now} />}
          </Section>
          {now.machines.length > 0 && (
            <Section title="By machine" tools={<Search label="Search machines, versions" text={search} />}>
              <Machines machines={now.machines} text={search.value.trim().toLowerCase()} />
            </Section>
          )}
        </>
      )}
    </QueryResult>
  );
}

function Versions({ progress: { versions, machines } }: { readonly progress: UpgradeProgress }) {
  const count = (wanted: MachineUpgrade['state']): number => machines.filter(({ state }) => state === wanted).length;
  return (
    <div class="card versions">
      {versions.map(([version, running]) => (
        <p key={version}>
          <b>{version || 'Unknown'}</b>
          <progress class="meter" aria-hidden="true" value={running} max={machines.length} />
          <span class="dim">{formatCount(running, 'machine')}</span>
        </p>
      ))}
      <div role="status">
        {count('upgrading') > 0 && <State mood="partly">{count('upgrading')} upgrading</State>}
        {count('failed') > 0 && <State mood="bad">{count('failed')} failed</State>}
      </div>
    </div>
  );
}

function Machines({ machines, text }: { readonly machines: readonly MachineUpgrade[]; readonly text: string }) {
  const found = machines.filter((each) => `${formatMachineName(each)} ${each.version} ${each.phase}`.includes(text));
  if (found.length === 0) return <Placeholder>Nothing matches the search.</Placeholder>;
  return (
    <PagedTable key={text} label="Upgrades" headings={['Machine', 'Version', 'State']} items={found}>
      {(machine) => {
        const { leaf, agent, version, state, phase, detail } = machine;
        const [severity, label] = STATES[state];
        return (
          <tr key={`${leaf}/${agent}`}>
            <th scope="row" class="wrap">
              <a href={linkToMachine(machine)}>{formatMachineName(machine)}</a>
            </th>
            <td>{version}</td>
            <td class="wrap">
              <State mood={severity}>{label || phase.charAt(0).toUpperCase() + phase.slice(1).replace('-', ' ')}</State>
              <small>{state === 'failed' ? <Explanation of={detail} /> : detail}</small>
            </td>
          </tr>
        );
      }}
    </PagedTable>
  );
}
