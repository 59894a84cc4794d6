import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { useEffect } from 'preact/hooks';
import { call } from '../calls.ts';
import { sites } from '../live.ts';
import { path } from '../route.ts';
import { mayAudit, session } from '../session.ts';
import { markAsRecent } from '../sites/bookmarks.ts';
import { ConnectDialog, NodeActions, NodePorts } from '../sites/node.tsx';
import { FavouriteButton } from '../sites/favourite-button.tsx';
import { describeAbsence, formatMachineName, linkToMachine, mergeNodes } from '../sites/sites.ts';
import { Explanation, Problem } from '../ui/problem.tsx';
import { useQuery } from '../ui/query.tsx';
import { Empty, LoadingIndicator, Screen } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import { MachineAccess } from './access.tsx';
import { MachineCharts, MachineFacts, MachineTunnels } from './details.tsx';
import { MachineLabels } from './labels.tsx';
import { RemoveMachine } from './remove.tsx';
import { ShortList } from './short-list.tsx';
import './machines.css';

const REFRESH_MS = 5_000;

/** The page of one machine, at `/machines/<site>/<agent>`. */
export function MachineScreen() {
  const [leaf = '', agent = ''] = path.value.split('/').slice(2);
  const query = useQuery([leaf, agent], () => call(AccessService.getMachine, { leaf, agent }), REFRESH_MS);
  const [response, problem] = [query.value.value, query.error.value];
  const machine = response?.machine;
  useEffect(() => machine && markAsRecent(leaf), [machine?.leaf]);
  if (response === undefined || machine === undefined) {
    return (
      <Screen title="Machine">
        {problem === undefined ? (
          <LoadingIndicator what="the machine" />
        ) : (
          <Empty title="Cannot show this machine">
            <p>
              <Explanation of={problem} />
            </p>
            <a class="button" href="/">
              Go to Sites
            </a>
          </Empty>
        )}
      </Screen>
    );
  }
  const absence = describeAbsence(machine);
  return (
    <Screen
      title={formatMachineName(machine)}
      note={<State mood={absence === undefined ? 'good' : 'bad'}>{absence?.state ?? 'Online'}</State>}
      tools={<FavouriteButton site={leaf} />}
    >
      <div class="machine">
        <SiblingTabs machine={machine} />
        <Problem of={problem} />
        {absence !== undefined && <p class="remark">{absence.detail}</p>}
        <MachineFacts response={response} />
        <MachineLabels machine={machine} />
        <h2>Last hour</h2>
        <MachineCharts response={response} />
        <h2>Nodes</h2>
        <MachineNodes machine={machine} />
        {mayAudit() && (
          <>
            <h2>Tunnels</h2>
            <MachineTunnels response={response} />
            <h2>Who can reach it</h2>
            <MachineAccess machine={machine} />
          </>
        )}
        {session.value?.isAdmin && (
          <>
            <h2>Remove</h2>
            <RemoveMachine machine={machine} />
          </>
        )}
      </div>
      <ConnectDialog />
    </Screen>
  );
}

/** Links to the other machines of the same site. */
function SiblingTabs({ machine }: { readonly machine: access.Machine }) {
  const siblings = sites.value?.find(({ name }) => name === machine.leaf)?.machines ?? [];
  if (siblings.length < 2) return null;
  return (
    <div class="parts" role="group" aria-label={`Machines of ${machine.leaf}`}>
      {siblings.map((sibling) => (
        <a
          key={sibling.agent}
          href={linkToMachine(sibling)}
          aria-current={sibling.agent === machine.agent ? 'page' : undefined}
        >
          {sibling.agent}
        </a>
      ))}
    </div>
  );
}

function MachineNodes({ machine }: { readonly machine: access.Machine }) {
  if (machine.nodes.length === 0 && machine.networks === undefined)
    return <p class="dim">This machine has not offered any nodes.</p>;
  return (
    <ShortList items={mergeNodes([machine])} noun="node">
      {(nodes) => (
        <ul class="card rows">
          {nodes.map((node) => (
            <li key={node.name}>
              <b>{node.name}</b>
              <NodePorts {...node} />
              {machine.offline === undefined && <NodeActions site={machine.leaf} node={node} />}
            </li>
          ))}
        </ul>
      )}
    </ShortList>
  );
}
