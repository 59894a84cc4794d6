import { formatPort, isNetworkHost, explain, formatExplanation, suggest } from '@xylem/base';
import type { Target, Remedy } from '@xylem/base';
import type { WebApp } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';
import { MAX_NODES, MAX_PORTS } from '../../machines/inventory/inventory.ts';

export interface ReportingAgent extends access.KnownAgent {
  readonly failedChecks: readonly tunnel.FailedAppCheck[];
}

type UpstreamProblem = Pick<admin.App, 'upstreamProblem' | 'upstreamExplanation' | 'isDown' | 'failingRoute'>;

const NONE: UpstreamProblem = { upstreamProblem: '' };

/** Returns the first problem of the app's own upstream and of its routes. A fault of the app comes before an offline site. */
export function findAppProblem(app: WebApp, agents: readonly ReportingAgent[]): UpstreamProblem {
  const ofRoutes = (app.options?.routes ?? []).flatMap((route) => {
    const { upstreamProblem, isDown } = findUpstreamProblem(route, agents);
    return upstreamProblem === ''
      ? []
      : { upstreamProblem: `route ${route.path}: ${upstreamProblem}`, isDown, failingRoute: route.path };
  });
  const problems = [findUpstreamProblem(app, agents), ...ofRoutes].filter(
    ({ upstreamProblem }) => upstreamProblem !== '',
  );
  return problems.find(({ isDown }) => isDown === true) ?? problems[0] ?? NONE;
}

/** Explains why an app's upstream cannot be reached, from what the agents have reported. */
export function findUpstreamProblem({ leaf, node, port }: Target, agents: readonly ReportingAgent[]): UpstreamProblem {
  const atSite = agents.filter((agent) => agent.leaf === leaf);
  const online = atSite.filter(({ absentMs }) => absentMs === 0n);
  const offers = online.flatMap(({ nodes }) => nodes.filter(({ name }) => name === node));
  const [offer] = offers.filter(({ ports }) => ports.includes(port));
  if (atSite.length === 0)
    return explained(
      `no machine has joined site ${leaf}`,
      suggest('add-machine', `--site ${leaf}`, 'check the name, or'),
    );
  if (online.length === 0) return { upstreamProblem: `site ${leaf} is offline; start its agent` };
  if (offer?.restriction === 'locked')
    return {
      upstreamProblem: `the owner has locked ${node}.${leaf} to signed logins, which a browser cannot present; use xylem forward, or ask the owner to unlock the node`,
    };
  if (offer?.restriction !== undefined)
    return {
      upstreamProblem: `the owner has closed ${node}.${leaf}; on its machine, run: sudo xylem site open ${node}`,
    };
  for (const { agent, failedChecks } of online) {
    const failed = failedChecks.find((check) => check.node === node && check.port === port);
    const address = `${node}.${leaf}:${formatPort(port)}`;
    if (failed?.outcome === 'refused')
      return down(`nothing listens on ${address}, as seen from machine ${leaf}/${agent}; start the app`);
    if (failed !== undefined)
      return down(
        `machine ${leaf}/${agent} cannot reach ${address}; check that the app's host or container is running, and its address`,
      );
  }
  // Report no problem yet, because a root proxy takes a few seconds to report the nodes of a new agent.
  if (online.some(({ lastProxy }) => lastProxy === '')) return NONE;
  // Skip the check for an address or DNS name in an offered network, because node lists never contain such hosts.
  if (offer !== undefined || isNetworkHost(node)) return NONE;
  // The inventory truncates long lists, so what they lack may still be offered.
  if (offers.some(({ ports }) => ports.length >= MAX_PORTS)) return NONE;
  if (offers.length === 0 && online.some(({ nodes }) => nodes.length >= MAX_NODES)) return NONE;
  const offline = atSite.find(({ nodes }) => nodes.some((each) => each.name === node && each.ports.includes(port)));
  if (offline !== undefined)
    return down(`machine ${leaf}/${offline.agent}, which offers ${node}.${leaf}, is offline; start its agent`);
  const ports = [...new Set(offers.flatMap((each) => each.ports))].map(formatPort);
  if (ports.length > 0)
    return down(
      `${node}.${leaf} does not offer port ${formatPort(port)}, only ${ports.join(', ')}; correct the app's port`,
    );
  const add = `if the app's container is stopped, start it; otherwise, ${describeOffering(node, `127.0.0.1:${port}`, port)}`;
  const remedy = suggest('see-nodes', '', `${add}, or, to check the name,`, `check the name with xylem ls; ${add}`);
  const cause = `no connected machine has reported ${node}.${leaf} with port ${formatPort(port)}`;
  return { ...explained(cause, remedy), isDown: true };
}

/** Says how to offer an address as a node. Without the label, a container's node takes the container's name. */
export function describeOffering(node: string, address: string, port: number): string {
  const withDocker = `add the container to the network that the agent offers and give it the label xylem.name=${node}, or add --node=${node}=SERVICE:${port} to the agent's command`;
  return `on the machine that runs the app, run: sudo xylem nodes add ${node}=${address} (with Docker, ${withDocker})`;
}

function explained(cause: string, remedy: Remedy): UpstreamProblem {
  const upstreamExplanation = explain(cause, remedy);
  return { upstreamProblem: formatExplanation(upstreamExplanation), upstreamExplanation };
}

function down(upstreamProblem: string): UpstreamProblem {
  return { upstreamProblem, isDown: true };
}
