import { useSignal } from '@preact/signals';
import type { access } from '@xylem/wire/access';
import { sites } from '../live.ts';
import { describeAbsence, formatMachineName, linkToMachine } from '../sites/sites.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { Search } from '../ui/search.tsx';
import { Placeholder, Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';
import { PendingDevices } from './pending-devices.tsx';

const HEADINGS = ['Machine', 'State', 'Version', { extra: 'Last contact' }];

/** Lists the devices that await approval, then all machines, offline first. Uses the same data as the Sites screen. */
export function MachinesTab() {
  const search = useSignal('');
  const text = search.value.trim().toLowerCase();
  const found = (sites.value ?? [])
    .flatMap(({ machines }) => machines)
    .filter(({ leaf, agent, offline }) => `${leaf}/${agent} ${offline ? 'offline' : 'online'}`.includes(text))
    .sort((a, b) => Number(!a.offline) - Number(!b.offline));
  return (
    <>
      <PendingDevices />
      <Section title="All machines" tools={<Search label="Search machines" text={search} />}>
        {found.length === 0 ? (
          sites.value && (
            <Placeholder>{text === '' ? 'No machine has joined yet.' : 'Nothing matches the search.'}</Placeholder>
          )
        ) : (
          <PagedTable key={text} label="Machines" headings={HEADINGS} items={found}>
            {(each) => <Row key={linkToMachine(each)} machine={each} />}
          </PagedTable>
        )}
      </Section>
    </>
  );
}

function Row({ machine }: { readonly machine: access.Machine }) {
  const { offline, version } = machine;
  return (
    <tr>
      <th scope="row" class="wrap">
        <a href={linkToMachine(machine)}>{formatMachineName(machine)}</a>
      </th>
      <td>
        <State mood={offline ? 'bad' : 'good'}>{describeAbsence(machine)?.state ?? 'Online'}</State>
      </td>
      <td class="dim">{version ?? '–'}</td>
      <td class="dim extra">{offline ? formatDateTime(Date.now() - Number(offline.absentMs)) : 'Now'}</td>
    </tr>
  );
}
