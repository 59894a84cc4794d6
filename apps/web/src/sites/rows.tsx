import { Icon } from '../ui/icon.tsx';
import { State } from '../ui/state.tsx';
import { FavouriteButton } from './favourite-button.tsx';
import { LabelTags } from './label-tags.tsx';
import { NodeActions, PortList } from './node.tsx';
import { listFoldedNodes, setListed } from './query.ts';
import type { SiteListRow } from './query.ts';
import { SiteCheckbox } from './selection.tsx';
import type { Selection } from './selection.tsx';
import { countNodes, countOfflineMachines, formatCount, linkToMachine, repeatsSiteName } from './sites.ts';
import type { Site, SiteNode } from './sites.ts';
import { siteQuery, updateSiteQuery } from './url-state.ts';

const NAMED_NODES = 3;
const LINKED_MACHINES = 2;
/** How many labels a row shows at each CSS breakpoint, narrowest first. The remaining labels appear as "+N". */
const SHOWN_LABELS = [1, 2, 4];
const MAX_LABELS = Math.max(...SHOWN_LABELS);

export function SiteRow({ row, selection }: { readonly row: SiteListRow; readonly selection: Selection }) {
  const { site } = row;
  if (row.kind === 'site') {
    const Cells = site.isOneMachine ? MachineCells : SiteCells;
    return (
      <div class={row.isOpen && listFoldedNodes(site).length > 0 ? 'site-row open' : 'site-row'}>
        <SiteCheckbox site={site.name} {...selection} />
        <Cells site={site} isOpen={row.isOpen} />
        <FavouriteButton site={site.name} />
      </div>
    );
  }
  if (row.kind === 'more') {
    const toggle = (): void => updateSiteQuery({ full: setListed(siteQuery.value.full, site.name, !row.isFull) });
    return (
      <div class="node-row">
        <button type="button" class="quiet show-all" onClick={toggle}>
          {row.isFull ? 'Show fewer nodes' : `Show all ${countNodes(site.nodes)}`}
          <span class="unseen"> of {site.name}</span>
        </button>
      </div>
    );
  }
  return (
    <div class={(site.absence ?? row.node.absence) === undefined ? 'node-row' : 'node-row away'}>
      <b title={row.node.networkPorts ? row.node.name : row.key}>{row.node.name}</b>
      <span class="ports">
        <PortList {...row.node} />
      </span>
      <RowLabels labels={[]} node={row.node} />
      {site.absence === undefined && <NodeActions site={site.name} node={row.node} />}
    </div>
  );
}

interface CellsProps {
  readonly site: Site;
  readonly isOpen: boolean;
}

/** The cells of a single-machine site. The site's name links to the machine's page. */
function MachineCells({ site, isOpen }: CellsProps) {
  const { name, machines, ownNode, absence } = site;
  const others = listFoldedNodes(site);
  const node = others.length < site.nodes.length ? ownNode : undefined;
  const nodeName = node && !repeatsSiteName(node.name, name) ? node.name : '';
  const rest = others.length > 0 ? `${node ? '+' : ''}${countNodes(others)}` : '';
  return (
    <>
      <h2>
        <a href={linkToMachine({ leaf: name, agent: machines[0]?.agent ?? '' })} title={name}>
          {name}
        </a>
        {others.length > 0 && (
          <button {...foldProps(name, isOpen)} class="quiet" aria-label={`Other nodes of ${name}`}>
            <Icon name="back" />
          </button>
        )}
      </h2>
      <SiteStatus site={site} />
      <span class="ports">
        {nodeName && <i class="port">{nodeName}</i>}
        {node && <PortList {...node} />}
        {rest}
        {site.nodes.length === 0 && 'No nodes'}
      </span>
      <RowLabels labels={site.labels} node={node} summary={`${nodeName} ${rest}`.trim()} />
      {node && absence === undefined && <NodeActions site={name} node={node} />}
    </>
  );
}

/** The cells of a site that has several machines, or is a gateway to several nodes. Clicking its name unfolds it. */
function SiteCells({ site, isOpen }: CellsProps) {
  const { name, machines } = site;
  const next = machines[LINKED_MACHINES];
  return (
    <>
      <h2>
        <button {...foldProps(name, isOpen)} title={name}>
          <Icon name="back" />
          <span>{name}</span>
        </button>
      </h2>
      <SiteStatus site={site} />
      <span class="ports">{summarize(site, isOpen)}</span>
      <RowLabels labels={site.labels} summary={countNodes(site.nodes)} />
      <span class="machine-links">
        {machines.slice(0, LINKED_MACHINES).map((machine) => (
          <a
            key={machine.agent}
            href={linkToMachine(machine)}
            class={machine.offline && 'offline'}
            aria-label={`Machine ${machine.agent} of ${name}${machine.offline ? ', offline' : ''}`}
          >
            <Icon name="machine" />
            <span>{machines.length === 1 && repeatsSiteName(machine.agent, name) ? 'Machine' : machine.agent}</span>
          </a>
        ))}
        {next && (
          <a href={linkToMachine(next)}>
            +{machines.length - LINKED_MACHINES}
            <span class="unseen"> more at {name}</span>
          </a>
        )}
      </span>
    </>
  );
}

function foldProps(name: string, isOpen: boolean) {
  const setOpen = (wanted: boolean): void => {
    const { open, closed } = siteQuery.value;
    updateSiteQuery({ open: setListed(open, name, wanted), closed: setListed(closed, name, !wanted) });
  };
  return {
    type: 'button',
    'aria-expanded': isOpen,
    onClick: () => setOpen(!isOpen),
    onKeyDown: ({ key, altKey }: KeyboardEvent): void => {
      if (!altKey && (key === 'ArrowRight' || key === 'ArrowLeft')) setOpen(key === 'ArrowRight');
    },
  } as const;
}

interface RowLabelsProps {
  readonly labels: readonly string[];
  readonly node?: SiteNode | undefined;
  /** Describes the row's nodes on narrow screens, which have no column of services. */
  readonly summary?: string;
}

function RowLabels({ labels, node, summary }: RowLabelsProps) {
  const trusted = [...new Set([...labels, ...(node?.labels ?? [])])];
  const reported = node?.reportedLabels ?? [];
  const total = trusted.length + reported.length;
  return (
    <span class="labels" title={trusted.join(' ')}>
      <LabelTags
        labels={trusted.slice(0, MAX_LABELS)}
        reported={reported.slice(0, Math.max(0, MAX_LABELS - trusted.length))}
      />
      {SHOWN_LABELS.filter((shown) => shown < total).map((shown) => (
        <small key={shown} class={`dim beyond-${shown}`}>
          +{total - shown}
        </small>
      ))}
      {summary && <small class="node-summary">{summary}</small>}
    </span>
  );
}

function summarize({ nodes, openConnections }: Site, isOpen: boolean): string {
  const names = nodes.slice(0, NAMED_NODES).map(({ name }) => name);
  const others = nodes.length > NAMED_NODES ? ` +${nodes.length - NAMED_NODES}` : '';
  const contents = isOpen || nodes.length === 0 ? countNodes(nodes) : names.join(', ') + others;
  return openConnections === 0 ? contents : `${contents} · ${formatCount(openConnections, 'connection')}`;
}

function SiteStatus({ site }: { readonly site: Site }) {
  const { held, proxies, absence, machines } = site;
  if (absence !== undefined) return <State mood="bad">{absence.state}</State>;
  const offline = countOfflineMachines(site);
  if (offline > 0) return <State mood="partly">{`${offline} of ${machines.length} offline`}</State>;
  if (held === proxies) return <State mood="good">Online</State>;
  return (
    <State mood="partly">
      {held} of {formatCount(proxies, 'root proxy')}
    </State>
  );
}
