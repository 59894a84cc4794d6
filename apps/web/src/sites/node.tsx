import { signal } from '@preact/signals';
import { exampleNetworkHost, formatPort, isUdp, parsePortRange } from '@xylem/base';
import { useEffect } from 'preact/hooks';
import { formatHost, linkToFiles } from '../files/location.ts';
import { session } from '../session.ts';
import { openTab } from '../terminals/tabs.ts';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { markAsRecent } from './bookmarks.ts';
import { LabelTags } from './label-tags.tsx';
import { isSshPort, listSshPorts, wellKnownService } from './sites.ts';
import type { SiteNode } from './sites.ts';

// Limited to the number of app buttons that fit in a row on a phone.
const MAX_APP_BUTTONS = 2;

const SSH_PORT = 22;
const HTTPS_PORT = 443;

interface NodeProps {
  readonly site: string;
  readonly node: SiteNode;
}

type DialogProps = NodeProps & { readonly onClose: () => void };

/**
 * The node whose connection commands are shown. The dialog is rendered outside the list, because list rows are
 * unmounted during scrolling.
 */
const connecting = signal<NodeProps | undefined>(undefined);

export function NodePorts(node: SiteNode) {
  return (
    <span class="ports">
      <PortList {...node} />
      <LabelTags labels={node.labels ?? []} reported={node.reportedLabels} />
    </span>
  );
}

export function PortList(node: SiteNode) {
  const { ports, networkPorts, databaseProtocol } = node;
  return (
    <>
      {networkPorts && (
        <span class="port">
          {networkPorts.join(', ')} <i>on every host of this network</i>
        </span>
      )}
      {ports.map((port) => (
        <span key={port} class="port">
          {formatPort(port)} <i>{databaseProtocol ?? (isSshPort(node, port) ? 'ssh' : wellKnownService(port))}</i>
        </span>
      ))}
    </>
  );
}

/** The buttons that open a node. Pressing one adds the node's site to the list of recent sites. */
export function NodeActions({ site, node }: NodeProps) {
  const host = `${node.name}.${site}`;
  const { restriction, absence, isInaccessible } = node;
  const remark = absence?.state ?? (restriction && `${restriction} by its owner`);
  const notice = remark && <span class="restriction">{remark}</span>;
  if (absence || isInaccessible) return <span class="actions">{notice}</span>;
  // Hide the app, terminal and file buttons if the node is closed or locked, because a browser cannot reach it.
  // A wildcard has no address. Importing `isWildcard` would add a file to the first screen.
  const apps = restriction ? [] : appsAt(host).filter((app) => !app.startsWith('*.'));
  const [shell] = listSshPorts(node);
  return (
    <span class="actions" onClick={() => markAsRecent(site)}>
      {notice}
      {apps.length > MAX_APP_BUTTONS ? (
        <a class="button" href="/apps">
          {apps.length} apps
        </a>
      ) : (
        apps.map((app) => (
          <a key={app} class="button" href={addressOf(app)} target="_blank" rel="noreferrer" aria-label={`Open ${app}`}>
            {apps.length === 1 ? 'Open' : `Open ${app.replace(/\..*/, '')}`}
          </a>
        ))
      )}
      {shell !== undefined && (
        <>
          <button type="button" onClick={() => void openTab(`${host}:${shell}`)} aria-label={`Terminal on ${host}`}>
            Terminal
          </button>
          <a class="button" href={linkToFiles(`${host}:${shell}`)} aria-label={`Files on ${host}`}>
            Files
          </a>
        </>
      )}
      <button
        type="button"
        onClick={() => (connecting.value = { site, node })}
        aria-label={`Connect to ${node.networkPorts ? `${node.name} at ${site}` : host}`}
      >
        Connect
      </button>
    </span>
  );
}

/** Returns the host names of the web apps on a node. */
function appsAt(node: string): readonly string[] {
  return (session.value?.apps ?? []).flatMap(({ host, address }) => (address.startsWith(`${node}:`) ? [host] : []));
}

/** Returns an app's URL. Apps use the same scheme and port as the web UI. */
export function addressOf(host: string): string {
  return `${location.protocol}//${host}${location.port === '' ? '' : `:${location.port}`}`;
}

/** Shows the CLI command for each port of the node whose Connect button was pressed. */
export function ConnectDialog() {
  const onClose = (): void => void (connecting.value = undefined);
  useEffect(() => onClose, []);
  if (connecting.value === undefined) return null;
  const { site, node } = connecting.value;
  const props = { site, node, onClose };
  if (node.networkPorts !== undefined) return <NetworkDialog {...props} />;
  if (node.databaseProtocol !== undefined) return <DatabaseDialog {...props} />;
  const host = `${node.name}.${site}`;
  const [shell, ...shells] = listSshPorts(node);
  // An agent finds an SSH server on an unusual port only at the first login.
  const unknown = node.ports.filter((port) => !node.restriction && !isUdp(port) && wellKnownService(port) === '');
  const others = [...new Set([...shells, ...unknown])].filter((port) => port !== shell);
  return (
    <Dialog title={`Connect to ${host}`} onClose={onClose}>
      <LoginHint {...node} />
      {node.ports.map((port) => (
        <Copyable key={port} label={`the command for port ${formatPort(port)}`} text={commandFor(host, port, node)} />
      ))}
      {shell !== undefined && (
        <>
          <p class="dim">Without xylem:</p>
          <Copyable
            label="the ssh command"
            text={`ssh -p ${location.port || HTTPS_PORT} ${formatHost(`${host}:${shell}`)}@${location.hostname}`}
          />
        </>
      )}
      {others.map((port) => (
        <button key={port} type="button" onClick={() => void openTab(`${host}:${port}`)}>
          Open a terminal{isSshPort(node, port) ? ` on port ${port}` : `, if port ${port} is SSH`}
        </button>
      ))}
    </Dialog>
  );
}

function LoginHint({ restriction }: SiteNode) {
  return (
    <p class="dim">On a machine where you have run xylem login{restriction === 'locked' && ' --sign-with KEY'}:</p>
  );
}

function DatabaseDialog({ site, node, onClose }: DialogProps) {
  const host = `${node.name}.${site}`;
  const [port = 0] = node.ports;
  const scheme = node.databaseProtocol === 'postgres' ? 'postgresql' : node.databaseProtocol;
  const user = session.value?.user ?? '';
  return (
    <Dialog title={`Connect to ${host}`} onClose={onClose}>
      <LoginHint {...node} />
      <Copyable label="the command" text={`xylem db connect ${host}`} />
      <p class="dim">
        For any other program, after sudo xylem names install and xylem up. It needs no password. Append a database's
        name to choose one:
      </p>
      <Copyable
        label="the connection string"
        text={`${scheme}://${encodeURIComponent(user)}@${host}.xylem.internal:${port}/`}
      />
      <p class="dim">
        That name reaches your default profile. For another profile, replace xylem.internal with xylem-PROFILE.internal.
      </p>
      <p class="dim">Or forward a local port, and log in there as {user}:</p>
      <Copyable label="the forward command" text={commandFor(host, port, node)} />
    </Dialog>
  );
}

/** Shows how to address a host in a network, with an example command for each port range. */
function NetworkDialog({ site, node, onClose }: DialogProps) {
  const host = `${exampleNetworkHost(node.name)}.${site}`;
  const ranges = (node.networkPorts ?? []).flatMap((text) => parsePortRange(text) ?? []);
  const ports = ranges.map(({ from, to }) => (from <= SSH_PORT && SSH_PORT <= to ? SSH_PORT : from));
  return (
    <Dialog title={`Connect to ${node.name} at ${site}`} onClose={onClose}>
      <p class="dim">
        {node.name.includes('/') ? "Write the host's address with hyphens" : "Write the host's DNS name"}, followed by .
        {site}. For example, on a machine where you have run xylem login:
      </p>
      {ports.map((port) => (
        <Copyable key={port} label={`the command for port ${formatPort(port)}`} text={commandFor(host, port, node)} />
      ))}
    </Dialog>
  );
}

function commandFor(host: string, port: number, node: SiteNode): string {
  if (!isSshPort(node, port)) return `xylem forward ${host}:${formatPort(port)}`;
  return port === SSH_PORT ? `xylem ssh ${host}` : `xylem ssh -p ${port} ${host}`;
}
