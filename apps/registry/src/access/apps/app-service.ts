import { formatTarget, listFirst, quoteShellWord, suggest } from '@xylem/base';
import type { Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { Call } from '@xylem/operations/operation';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import {
  formatAccessDuration,
  formatExpiry,
  indexIdentityHeaders,
  isWildcard,
  listClosedUpstreams,
  listExposedApps,
  describeLosses,
  listUpstreams,
} from '@xylem/policy';
import type { ExposedApp, WebApp } from '@xylem/policy';
import { diffAccessInSteps } from '@xylem/policy/review';
import { selectPage } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { RegistryRunner } from '@xylem/discovery';
import type { AcmeRenewer } from '../../certificates/web/acme/renewer.ts';
import { ORDER_FAILURE_NAME, isRetryingEarly } from '../../certificates/web/acme/schedule.ts';
import type { SuppliedCertificates } from '../../certificates/web/supplied.ts';
import { getWebUiHostNames } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import { describeKnownAgent, listFailedAppChecks } from '../../machines/inventory/inventory.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { readState } from '../policy/access-forms.ts';
import { findAppKey } from '../policy/app-key.ts';
import { listOwnSubjects, makeExclusive, matchEntriesOfApp, putApp, removeApp } from './app-edits.ts';
import { findOldAppAgents } from '../policy/listed-nodes.ts';
import {
  describePublishedHost,
  formatAppUrl,
  listPublications,
  missingAppError,
  readAppHost,
  readApps,
} from '../policy/host-names.ts';
import type { PolicyStore } from '../policy/policies.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import type { PublicationService } from '../publications/publications.ts';
import { assertStaysClosed } from '../policy/opened-ports.ts';
import { runPaced } from '../../store/pacer.ts';
import { editPolicyText } from '../policy/policy-editor.ts';
import type { PolicyEdit } from '../policy/policy-editor.ts';
import { findAppProblem, findUpstreamProblem } from './upstream-problem.ts';
import type { ReportingAgent } from './upstream-problem.ts';
import type { OpenIdClients } from '../openid/clients.ts';

interface AppServiceDeps {
  readonly store: RegistryStore;
  readonly settings: RegistrySettings;
  readonly policies: PolicyStore;
  readonly activePolicy: ActivePolicy;
  readonly publications: PublicationService;
  readonly openIdClients: OpenIdClients;
  readonly replica: RegistryRunner;
  readonly acme: AcmeRenewer | undefined;
  readonly supplied: SuppliedCertificates;
}

type Caller = Pick<Call, 'actor' | 'callerName'>;
type EditConditions = Partial<Pick<admin.EditPolicyRequest, 'expectedVersion' | 'checkOnly'>>;

interface AppEdit extends Awaited<ReturnType<typeof editPolicyText>> {
  /** The policy's text before the edit. */
  readonly before: string;
  readonly revokedKeys: string[];
}

const MAX_LISTED_USERS = 100;
const MAX_NAMED = 10;

/** Describes and changes the web apps of the policy. Every method rejects with a RegistryRequestError or a StoreDownError. */
export class AppService {
  readonly #deps: AppServiceDeps;

  constructor(deps: AppServiceDeps) {
    this.#deps = deps;
  }

  list(request: admin.ListAppsRequest): admin.ListAppsResponse {
    const all = [...(this.#deps.activePolicy.rules.policy.apps ?? [])].sort(([a], [b]) => (a < b ? -1 : 1));
    const { records, nextPageToken } = selectPage(all, ([host]) => host, request);
    const agents = this.#listAgents(records.map(([, app]) => app));
    const old = findOldAppAgents(this.#deps.store.mirror, this.#deps.activePolicy.rules.policy);
    const headers = indexIdentityHeaders(this.#deps.activePolicy.rules.policy.apps);
    const apps = records.map(([host, app]) => ({
      ...this.#describe(host, app, agents, old.get(host)),
      identityHeaders: headers.get(host),
    }));
    return { apps, nextPageToken };
  }

  async get(text: string): Promise<admin.GetAppResponse> {
    const { activePolicy, settings } = this.#deps;
    await activePolicy.catchUp();
    const host = readAppHost(text);
    const app = activePolicy.rules.policy.apps?.get(host);
    if (app === undefined) throw missingAppError(host);
    const { leaf, node, port } = app;
    const names = activePolicy.users.flatMap(({ name, disabled }) => (disabled ? [] : name));
    const atPorts = listUpstreams(app).flatMap((upstream) => activePolicy.decisions.listAllowed(names, upstream));
    const portUsers = [...new Set(atPorts.map(({ user }) => user))];
    const allowed = activePolicy.decisions.listAllowed(names, { leaf, node, port, app: host });
    const users = allowed.flatMap(({ user, restrictedBy }) => (restrictedBy === undefined ? user : []));
    const old = findOldAppAgents(this.#deps.store.mirror, activePolicy.rules.policy);
    const latestFailure = await this.#deps.openIdClients.describeFailure(host);
    const { openidClient, ...general } = this.#describe(host, app, this.#listAgents([app]), old.get(host), users);
    const described = {
      ...general,
      openidClient: openidClient && { ...openidClient, latestFailure },
      identityHeaders: indexIdentityHeaders(activePolicy.rules.policy.apps).get(host),
    };
    const rule = users.length === 0 ? allowed[0]?.restrictedBy : undefined;
    const restricted = `rule ${rule} requires recorded or sealed connections, which a browser cannot open; exempt ${formatTarget(app)} from the rule`;
    return {
      app:
        rule === undefined
          ? described
          : { ...described, upstreamProblem: restricted, upstreamExplanation: undefined, failingRoute: undefined },
      users: users.sort().slice(0, MAX_LISTED_USERS),
      userCount: users.length,
      portUsers: portUsers.sort().slice(0, MAX_LISTED_USERS),
      portUserCount: portUsers.length,
      subjects: listOwnSubjects(activePolicy.rules.policy, host),
      root: settings.root ?? '',
      policyVersion: BigInt(activePolicy.rules.version),
    };
  }

  async put(request: admin.PutAppRequest, caller: Caller): Promise<admin.AppChange> {
    return toAppChange(await this.#put(request, caller));
  }

  /** Like `put`, but reports who gains and loses access, and can do so without storing the change. */
  async review(
    app: admin.PutAppRequest,
    caller: Caller,
    conditions: EditConditions,
  ): Promise<admin.EditPolicyResponse> {
    const { activePolicy } = this.#deps;
    const { before, text, baseVersion, version, managedBy, lines, warnings } = await this.#put(app, caller, conditions);
    const [earlier, later] = [readState(before, activePolicy), readState(text, activePolicy)];
    const { changes, omitted, incomplete } = await runPaced(diffAccessInSteps(earlier, later, Date.now()));
    return {
      baseVersion: BigInt(baseVersion),
      version: BigInt(version),
      managedBy,
      lines: [...lines],
      access: [...changes],
      accessOmitted: omitted,
      accessIncomplete: incomplete,
      warnings: [...warnings],
    };
  }

  async #put(
    request: admin.PutAppRequest,
    { actor, callerName }: Caller,
    conditions?: EditConditions,
  ): Promise<AppEdit> {
    const { activePolicy, publications } = this.#deps;
    const host = readAppHost(request.host);
    const edit: PolicyEdit['change'] = (policy, toWhole) => {
      const exists = findAppKey(policy, host) !== undefined;
      if (request.isUpdate && !exists) throw missingAppError(host);
      if (!request.isUpdate) this.#assertFree(host, exists);
      const draft = putApp(policy, { ...request, host });
      if (request.mustBeShareable === true)
        publications.checkSharing(callerName, host, readState(toWhole(draft), activePolicy).policy);
      return draft;
    };
    const edited = await this.#edit(host, actor, edit, conditions);
    const ofPort = request.allow.length > 0 ? warnOfPortRule(readApps(edited.text) ?? new Map(), host) : [];
    return { ...edited, warnings: [...edited.warnings, ...ofPort] };
  }

  async retryCertificate(text: string): Promise<admin.RetryAppCertificateResponse> {
    const { acme, activePolicy } = this.#deps;
    await activePolicy.catchUp();
    const host = readAppHost(text);
    if (activePolicy.rules.policy.apps?.has(host) !== true) throw missingAppError(host);
    return { isRetrying: (await acme?.retryEarly(host)) ?? false };
  }

  async remove(text: string, actor: string): Promise<admin.AppChange> {
    const host = readAppHost(text);
    const edited = await this.#edit(host, actor, (policy) => {
      if (findAppKey(policy, host) === undefined) throw missingAppError(host);
      return removeApp(policy, host);
    });
    return toAppChange(edited);
  }

  #assertFree(host: string, isApp: boolean): void {
    const { settings, activePolicy } = this.#deps;
    const publisher = activePolicy.rules.published.get(host)?.user;
    if (isApp)
      throw new RegistryRequestError(
        'exists',
        `${host} is already an app`,
        suggest('edit-app', `${quoteShellWord(host)} NODE.SITE:PORT`, 'to change it,'),
      );
    if (publisher !== undefined) throw new RegistryRequestError('exists', describePublishedHost(host, publisher));
    if (getWebUiHostNames(settings).includes(host) || `.${host}`.endsWith(`.${settings.domain}`))
      throw new RegistryRequestError(
        'exists',
        `${host} is reserved for Xylem itself; give the app a host name of its own`,
      );
  }

  async #edit(
    host: string,
    actor: string,
    edit: PolicyEdit['change'],
    { expectedVersion, checkOnly = false }: EditConditions = {},
  ): Promise<AppEdit> {
    const { activePolicy, publications, store } = this.#deps;
    await activePolicy.catchUp();
    let heirs: readonly ExposedApp[] = [];
    let before = '';
    // The apps that stay on the port of an exclusive app keep it closed, and so keep their identity headers.
    const isExclusive = (): boolean => activePolicy.rules.policy.apps?.get(host)?.options?.exclusive === 'true';
    const belongs = matchEntriesOfApp(host);
    const needs: PolicyEdit['needs'] = (section, entry) => (section === 'apps' && isExclusive()) || belongs(entry);
    const change: PolicyEdit['change'] = (policy, toWhole) => {
      before = toWhole(policy);
      const edited = edit(policy, toWhole);
      if (!isExclusive()) return edited;
      heirs = listExposedApps(readApps(before), readApps(toWhole(edited))).filter(({ isSideEffect }) => isSideEffect);
      const closed = heirs.reduce((text, heir) => makeExclusive(text, heir.host), edited);
      assertStaysClosed(activePolicy, store.mirror, host, toWhole(closed));
      return closed;
    };
    const listKeys = (): string[] =>
      publications.listAppKeys(host).flatMap(({ keys = [] }) => keys.map(({ name }) => name));
    const keys = listKeys();
    const shared = listPublications(activePolicy.users).filter(({ isApp }) => isApp);
    const edited = await editPolicyText(this.#deps, { actor, needs, change, expectedVersion, checkOnly });
    const warnings = [
      ...edited.warnings,
      ...heirs.map((heir) => `${heir.host} becomes exclusive, so that ${heir.upstream} stays closed`),
    ];
    if (edited.version === 0) return { ...edited, before, revokedKeys: [], warnings };
    await publications.removeObsoleteAppKeys();
    await activePolicy.catchUp();
    // `revokedKeys` replaces the warnings about them.
    const losses = describeLosses([readApps(before), readApps(edited.text)], shared);
    return {
      ...edited,
      before,
      revokedKeys: listKeys().length === 0 ? keys : [],
      warnings: warnings.filter((each) => !losses.includes(each)),
    };
  }

  #listAgents(apps: readonly WebApp[]): readonly ReportingAgent[] {
    const { mirror } = this.#deps.store;
    return [...new Set(apps.flatMap(listUpstreams).map(({ leaf }) => leaf))]
      .flatMap((leaf) => mirror.range(`${IDENTITIES_PREFIX}leaf/${leaf}/`))
      .flatMap(({ value }) => decodeIdentity(value) ?? [])
      .filter(({ revoked }) => revoked === undefined)
      .map((identity) => describeKnownAgent(mirror, identity))
      .map((known) => (this.#deps.replica.holdsClaim(known.leaf, known.agent) ? { ...known, absentMs: 0n } : known))
      .map((known) => ({ ...known, failedChecks: listFailedAppChecks(mirror, known) }));
  }

  #describe(
    host: string,
    app: WebApp,
    agents: readonly ReportingAgent[],
    rulesProblem = '',
    users: readonly string[] = [],
  ): admin.App {
    const { settings, publications, openIdClients, acme, supplied } = this.#deps;
    return {
      host,
      url: formatAppUrl(host, settings.root ?? ''),
      upstream: formatUpstream(app),
      routes: (app.options?.routes ?? []).map((route) => ({
        path: route.path,
        upstream: formatUpstream(route),
        upstreamProblem: findUpstreamProblem(route, agents).upstreamProblem,
      })),
      options: describeOptions(app),
      keys: publications.listAppKeys(host).flatMap(({ at, user, keys = [] }) =>
        keys.map(({ name, sinceMs, expiresAtMs, pathPrefix = '', sources = [], isCertificate, isPublic }) => {
          const isValid = expiresAtMs > Date.now() && publications.at(at) !== undefined;
          const createdAt = new Date(sinceMs).toISOString();
          const kind = { ...(isCertificate && { isCertificate }), ...(isPublic && { isPublic }) };
          return { name, user, createdAt, expiresAt: formatExpiry(expiresAtMs), pathPrefix, isValid, sources, ...kind };
        }),
      ),
      ...findAppProblem(app, agents),
      rulesProblem,
      openidClient: openIdClients.describe(host, users),
      ...describeCertificate(host, this.#deps),
      ...(acme !== undefined && supplied.displacesAcme && { isAcmeDisplaced: true }),
    };
  }
}

function formatUpstream(upstream: Target & Pick<WebApp, 'options'>): string {
  return `${upstream.options?.trust === undefined ? '' : 'https://'}${formatTarget(upstream)}`;
}

function toAppChange({ version, managedBy, lines, revokedKeys, warnings }: AppEdit): admin.AppChange {
  return {
    managedBy,
    lines: version === 0 ? [...lines] : [],
    revokedKeys,
    warnings: managedBy === '' ? [...warnings] : [],
  };
}

/** Names everything that a rule for an app's port grants besides the app. */
function warnOfPortRule(apps: ReadonlyMap<string, WebApp>, host: string): readonly string[] {
  const app = apps.get(host);
  if (app === undefined) return [];
  const sharing = [...apps].filter(([, each]) => formatTarget(each) === formatTarget(app));
  const others = sharing.flatMap(([name]) => (name === host ? [] : name));
  const opened = [
    others.length === 0 ? 'any app that is added there' : `the other apps there (${listFirst(others, MAX_NAMED)})`,
    ...(listClosedUpstreams(apps).has(formatTarget(app)) ? [] : ['direct connections, which can send any Host header']),
  ];
  return [
    `--allow grants the port ${formatTarget(app)}, including ${opened.join(' and ')}; to grant only the app, use --open-to`,
  ];
}

function describeCertificate(
  host: string,
  { acme, supplied }: Pick<AppServiceDeps, 'acme' | 'supplied'>,
): Pick<admin.App, 'certificateState' | 'certificateProblem'> {
  if (supplied.selectCovered([host]).length > 0) return { certificateState: 'supplied', certificateProblem: '' };
  if (isWildcard(host)) {
    const certificateProblem = `no trusted certificate covers ${host}, and Xylem cannot order one through ACME; on each root proxy, set web.cert to a wildcard certificate, with web.onlyCoveredNames`;
    return { certificateState: 'off', certificateProblem };
  }
  if (acme === undefined) return { certificateState: 'off', certificateProblem: '' };
  const { certificate, failures } = acme.status();
  if (certificate?.names.includes(host) === true && certificate.notAfterMs > Date.now())
    return { certificateState: 'issued', certificateProblem: '' };
  const wanted = acme.wantedNames();
  const failure = failures.find((each) => [host, ORDER_FAILURE_NAME].includes(each.name) && !isRetryingEarly(each));
  if (failure === undefined && wanted.includes(host)) return { certificateState: 'pending', certificateProblem: '' };
  const certificateProblem =
    failure === undefined
      ? `the certificate already has its maximum of ${wanted.length} names; remove an app, or set web.cert to a wildcard certificate, with web.onlyCoveredNames`
      : `the last attempt failed: ${failure.detail}; ${acme.remedyFor(failure)}; next attempt in ${Math.max(1, Math.ceil((failure.retryAtMs - Date.now()) / 60_000))} min`;
  return { certificateState: 'failed', certificateProblem };
}

/** Lists headers by name only, because their values may be secrets that auditors must not read. */
function describeOptions(app: WebApp): admin.AppOption[] {
  const { options, title, signInTtlMs, plainIdentityHeaders, webdav, missingKeyStatus } = app;
  const { trust, routes: _routes, requestHeaders = {}, responseHeaders = {}, ...others } = options ?? {};
  const all = {
    title,
    signInTtl: signInTtlMs === undefined ? undefined : formatAccessDuration(signInTtlMs),
    plainIdentityHeaders: plainIdentityHeaders && 'true',
    webdav: webdav && 'true',
    missingKeyStatus,
    ...others,
    requestHeaders: Object.keys(requestHeaders),
    responseHeaders: Object.keys(responseHeaders),
    pin: trust?.kind === 'pin' ? trust.fingerprints : [],
    ca: trust?.kind === 'ca' ? [trust.pem === undefined ? 'system' : 'PEM'] : [],
  };
  return Object.entries(all)
    .map(([name, value = []]) => ({ name, values: [value].flat() }))
    .filter(({ values }) => values.length > 0);
}
