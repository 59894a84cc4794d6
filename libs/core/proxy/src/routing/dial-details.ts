/** Builds the `details` of connection events in the audit log. */
import { deriveSessionId, describeGrant, MAX_LABELS_CHARACTERS } from '@xylem/audit';
import { escapeUnprintable } from '@xylem/base';
import type { Target, Delegation } from '@xylem/base';
import { isStandbyRequest } from '@xylem/connection';
import { formatLabels, getNodeLabels } from '@xylem/policy/labels';
import type { SiteLabelMap } from '@xylem/policy/labels';
import type { carry } from '@xylem/wire';
import type { registry } from '@xylem/wire/registry';
import { findDialledApp, isShareSite } from '@xylem/policy';

/** The attributes of a dial that appear in logs, spans and the audit log. */
export interface DialSummary extends Target {
  readonly user: string;
  /** The ID of the user's login, or of the publication through which a visitor connects. */
  readonly login?: string;
  readonly delegation?: Delegation | undefined;
  readonly key?: { readonly name: string } | undefined;
  /** The host name that the visitor of a wildcard app has chosen. */
  readonly appHost?: string | undefined;
  readonly userRequest: Pick<carry.UserRequest, 'who' | 'signature' | 'sshLogin' | 'app'>;
  /** Set if this root proxy signs the dial, and so resumes the connection itself. */
  readonly reauthorize?: unknown;
  /** The access path of the dial, such as `client`, `web-app` or `http-connect`. */
  readonly path?: string;
  /** True if the dial asks for a grant without a connection to the node. */
  readonly grantOnly?: boolean | undefined;
  readonly resume?: carry.Resume | undefined;
  /** The agent's decision, once it has allowed the dial. */
  readonly grant?: carry.Grant | undefined;
  /** Set if the dial uses or requests a sealed lane. */
  readonly seal?: carry.Seal | undefined;
  /** Client address, or the root proxy that forwarded the dial. */
  readonly source: string;
  /** Number of root proxies that forwarded the dial. */
  readonly hops: number;
  readonly traceparent: string;
}

/** The data from the registry with which audit events are annotated. */
export interface DialContext {
  readonly labels: SiteLabelMap | undefined;
  readonly approvedRequests: readonly registry.ApprovedRequest[];
}

const MAX_ACCOUNT_CHARACTERS = 256;

export type DialDetails = Readonly<Record<string, string | boolean>>;

/**
 * Returns the `labels` audit detail. It combines the trusted labels of the target and of other nodes on the same host,
 * so a key may appear with several values. The detail is absent if the labels are unknown, and empty if there are none.
 */
export function describeLabels(
  sites: SiteLabelMap | undefined,
  { leaf, node }: Pick<Target, 'leaf' | 'node'>,
  hostNodes = '',
): Readonly<Record<string, string>> {
  if (sites === undefined) return {};
  const pairs = [node, ...hostNodes.split(',')].flatMap((name) => formatLabels(getNodeLabels(sites.get(leaf), name)));
  let left = MAX_LABELS_CHARACTERS + 1;
  return { labels: [...new Set(pairs)].filter((pair) => (left -= pair.length + 1) >= 0).join(',') };
}

/** Returns the audit details that a connection's open and close events share. */
export function describeDial(dial: DialSummary, { labels, approvedRequests }: DialContext): DialDetails {
  const { grant, seal, path, source, grantOnly } = dial;
  const requests = (grant?.requests ?? []).flatMap((id) => approvedRequests.find((each) => each.id === id) ?? []);
  const details = {
    source,
    sealed: seal !== undefined,
    path,
    app: findDialledApp(dial.userRequest),
    appHost: dial.appHost,
    share: isShareSite(dial.leaf) && findDialledApp(dial.userRequest),
    grantOnly,
    // Probes are sealed, so an agent cannot hide any other connection from the list of sessions.
    probe: seal !== undefined && grant?.isProbe,
    delegate: dial.delegation?.name,
    publishedKey: dial.key?.name,
    ...describeGrant(grant),
    // On a sealed lane the dial request is encrypted, so read these details from the agent's grant.
    ...(seal === undefined ? describeOpenDial(dial) : { resumed: grant?.isResumed, standby: grant?.isStandby }),
    extends: [...new Set(requests.flatMap(({ id, originalId }) => (originalId === id ? [] : originalId)))].join(','),
    requestRule: [...new Set(requests.map(({ rule }) => rule))].join(','),
    requestReason: [...new Set(requests.map(({ reason }) => reason))].join('; '),
    approvedBy: [...new Set(requests.map(({ approvedBy }) => approvedBy))].join(','),
  };
  const given = Object.entries(details).flatMap(([key, value]) => (value ? [[key, value] as const] : []));
  return { ...Object.fromEntries(given), ...describeLabels(labels, dial, grant?.hostNodes) };
}

function describeOpenDial(dial: DialSummary): Readonly<Record<string, string | boolean | undefined>> {
  const standby = isStandbyRequest(dial.resume);
  const resumed = dial.resume !== undefined && !standby;
  return {
    session: standby ? undefined : deriveSessionId(dial),
    account: escapeUnprintable(dial.userRequest.sshLogin?.login.slice(0, MAX_ACCOUNT_CHARACTERS) ?? ''),
    standby,
    resumed,
    rerouted: resumed && dial.reauthorize !== undefined,
  };
}

/**
 * Returns the audit details that link an event to its session, so that a search for the session also finds the event.
 */
export function describeSession(dial: DialSummary, sites: SiteLabelMap | undefined): Readonly<Record<string, string>> {
  const { requests } = describeGrant(dial.grant);
  const session = deriveSessionId(dial);
  return {
    ...(session && { session }),
    ...(requests && { requests }),
    ...describeLabels(sites, dial, dial.grant?.hostNodes),
  };
}
