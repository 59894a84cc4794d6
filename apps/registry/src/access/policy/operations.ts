import {
  isName,
  isNetworkHost,
  isPort,
  isTargetHost,
  normalizeGroupName,
  normalizeUserName,
  SUPPORT_WINDOW,
  suggest,
} from '@xylem/base';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { formatLabels, getNodeLabels } from '@xylem/policy/labels';
import type { Share } from '@xylem/policy';
import {
  preparePolicyText,
  evaluatePolicy,
  findShareDomain,
  formatExpiry,
  isAdmin,
  requiresMfaToLogIn,
  resolveAppKey,
} from '@xylem/policy';
import { runPaced } from '../../store/pacer.ts';
import { DEFAULT_MAX_REMOVALS, measurePolicyShrinkage } from '@xylem/policy/review';
import { AdminService, descendingKey, selectPage } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { ActivePolicy } from './active-policy.ts';
import type { SetPolicyResult, StoredPolicy } from './policies.ts';
import { choosePolicyView } from './policy-view.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { listUnsupportedNodes } from './listed-nodes.ts';
import { listRestrictedNodes } from '../../machines/inventory/inventory.ts';
import { isMfaRequiredFor } from './unconfirmed-groups.ts';
import { MIB } from '../../config/request-sizes.ts';
import { findMeantApp } from './listed-nodes.ts';
import { RESERVED_NAMES } from '../../store/records/user-record.ts';
import { editAccess } from './access-forms.ts';
import type { AccessFormServices } from './access-forms.ts';
import { describeUnknownTarget } from './unknown-targets.ts';

interface PolicyServices extends AccessFormServices {
  readonly shares: { findByHost(host: string): Share | undefined };
  readonly apps: {
    review(app: admin.PutAppRequest, caller: Call, edit: admin.EditPolicyRequest): Promise<admin.EditPolicyResponse>;
  };
}

export const POLICY_OPERATIONS: readonly Operation<PolicyServices>[] = [
  operation(AdminService.getPolicy, {
    route: 'GET /v1/policy',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { policies, activePolicy, callerName }) => {
      const { version, yaml, setBy, setAtMs } = await policies.get(Number(request.version));
      const view = choosePolicyView(callerName, activePolicy);
      return { version: BigInt(version), yaml: view(yaml), setBy, setAtMs: BigInt(setAtMs) };
    },
  }),
  operation(AdminService.setPolicy, {
    route: 'PUT /v1/policy',
    problemsIn: 'problems',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: ({ checkOnly }) => !checkOnly,
    // Rate-limited because parsing and comparing a large policy takes seconds of CPU time.
    rateLimit: { perSecond: 1, burst: 60 },
    // Fits the largest policy with JSON escapes.
    maxBodyBytes: 4 * MIB,
    handle: async ({ yaml, expectedVersion, checkOnly, allowShorter }, { policies, activePolicy, actor }) => {
      await runPaced(preparePolicyText(yaml));
      const shrinkage =
        allowShorter === true ? undefined : describeShrinkage(await policies.get(), yaml, expectedVersion);
      if (shrinkage !== undefined && !checkOnly) throw shorterPolicyError(shrinkage);
      const outcome = await policies.set(yaml, Number(expectedVersion), actor, checkOnly);
      if (outcome.kind === 'set') await activePolicy.until(({ version }) => version >= outcome.version);
      const response = outcomeToWire(outcome);
      if (shrinkage === undefined) return response;
      const warning = `${shrinkage}; check that its end is not missing, and go on only if you mean to remove that many`;
      return { ...response, warnings: [warning, ...response.warnings] };
    },
  }),
  operation(AdminService.editPolicy, {
    route: 'POST /v1/policy/edit',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: ({ checkOnly }) => !checkOnly,
    // Each edit parses the policy several times.
    rateLimit: { perSecond: 0.5, burst: 60 },
    handle: ({ app, ...request }, context) => {
      if (app === undefined) return editAccess(request, context, context.actor);
      if ((request.grant ?? request.grantOnRequest ?? request.revoke ?? request.role ?? request.sharing) !== undefined)
        throw new RegistryRequestError(
          'invalid',
          'set exactly one of grant, grantOnRequest, revoke, role, sharing and app',
        );
      return context.apps.review(app, context, request);
    },
  }),
  operation(AdminService.listPolicies, {
    route: 'GET /v1/policy/versions',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { policies }) => {
      const page = selectPage(await policies.history(), ({ version }) => descendingKey(version), request);
      const versions = page.records.map(({ version, setBy, setAtMs }) => ({
        version: BigInt(version),
        setBy,
        setAtMs: BigInt(setAtMs),
      }));
      return { versions, nextPageToken: page.nextPageToken };
    },
  }),
  operation(AdminService.checkPolicy, {
    route: 'GET /v1/policy/check',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: (asked, { activePolicy, shares, store }) => {
      const { policy } = activePolicy.rules;
      const host = asked.app ?? `${asked.node}.${asked.leaf}`;
      const share = shares.findByHost(host);
      if (share !== undefined) {
        const { leaf, node, port } = share;
        return { ...checkPolicy(activePolicy, { ...asked, leaf, node, port, app: host }, share), app: host };
      }
      if (asked.app !== undefined && findShareDomain(policy, host) !== undefined)
        throw notFoundError('invalid', `no share is running at ${JSON.stringify(host)}`);
      const app =
        resolveAppKey(policy.apps, asked.app ?? '') ??
        asked.app ??
        findMeantApp(store.mirror, policy, { ...asked, port: 0 });
      if (app !== undefined && activePolicy.known && policy.apps?.has(app) !== true)
        throw notFoundError('invalid', `there is no app ${JSON.stringify(app)}`, suggest('see-apps'));
      const request = { ...asked, ...policy.apps?.get(app ?? ''), app };
      const decision = checkPolicy(activePolicy, request);
      const unknownTarget = describeUnknownTarget(store.mirror, {
        ...request,
        port: decision.database?.port ?? request.port,
      });
      const answer = { ...decision, app, unknownTarget };
      if (!answer.allowed) return answer;
      const routes = (policy.apps?.get(app ?? '')?.options?.routes ?? []).map((route) => {
        const { allowed, reason } = checkPolicy(activePolicy, { ...request, ...route });
        return `; the route ${route.path} is ${allowed ? 'allowed' : 'denied'}: ${reason}`;
      });
      return { ...answer, reason: answer.reason + explainRestriction(store.mirror, request) + routes.join('') };
    },
  }),
];

/** Evaluates a hypothetical dial against this replica's active policy. Throws a RegistryRequestError for invalid input. */
function checkPolicy(
  activePolicy: ActivePolicy,
  request: admin.CheckPolicyRequest,
  share?: Share,
): admin.CheckPolicyResponse {
  if (!activePolicy.known) throw new StoreDownError('the registry has not loaded the policy yet; try again');
  const { leaf, node, app } = request;
  const databasePort = activePolicy.decisions.findDatabasePort(request);
  const port = (request.isDefaultPort === true ? databasePort : undefined) ?? request.port;
  const user = normalizeUserName(request.user);
  const groups = request.groups.map((group) => normalizeGroupName(group) ?? group);
  if (user === undefined || (RESERVED_NAMES.has(user) && user !== 'anonymous'))
    throw new RegistryRequestError('invalid', 'invalid user name');
  if (!isName(leaf) || !isTargetHost(node))
    throw new RegistryRequestError('invalid', 'a valid node name and site name are required');
  if (!isPort(port)) throw new RegistryRequestError('invalid', 'invalid port: must be a number from 1 to 65535');
  const version = BigInt(activePolicy.rules.version);
  if (user === 'anonymous') {
    return { allowed: false, rule: '', reason: 'every dial requires a login', version, logins: [], loginExpiries: [] };
  }
  const record = activePolicy.user(user);
  if (record?.disabled === true)
    return { allowed: false, rule: '', reason: `user ${user} is disabled`, version, logins: [], loginExpiries: [] };
  if (activePolicy.isHeld && !isAdmin(activePolicy.rules.policy, user, [])) {
    const reason = `the store was rolled back, and ${user} is not admitted until that is accepted; see: xylem doctor`;
    return { allowed: false, rule: '', reason, version, logins: [], loginExpiries: [] };
  }
  if (share !== undefined) {
    const policy = { ...activePolicy.rules.policy, shares: new Map([[leaf, share]]) };
    const query = { user, leaf, node, port, app, groups: [...activePolicy.getUserGroups(user), ...groups] };
    const { allowed, rule = '', reason } = evaluatePolicy(policy, { ...query, nowMs: Date.now() });
    return { allowed, rule, reason, version, logins: [], loginExpiries: [] };
  }
  const question = { user, leaf, node, port, app, isListedNode: activePolicy.decisions.isAddressListedAsNode(request) };
  const { allowed, rule = '', reason, mfa, untilMs, reservedFor } = activePolicy.decisions.decide(question, groups);
  if (reservedFor !== undefined) return { allowed, rule, reason, version, logins: [], loginExpiries: [] };
  const logins = [...activePolicy.decisions.loginsFor(question, groups)];
  const unknown = record === undefined ? `; user ${user} does not exist yet` : '';
  const allGroups = [...activePolicy.getUserGroups(user), ...groups];
  const atLogin =
    allowed && needsMfaToLogIn(activePolicy, user, allGroups) ? '; logging in requires a second factor' : '';
  const atAgent =
    allowed && isNetworkHost(node) && !question.isListedNode
      ? '; the agent also applies the restrictions on other names of this host'
      : '';
  const roles = activePolicy.decisions.databaseRolesFor(question, groups).map(({ untilMs: endMs, ...granted }) => ({
    ...granted,
    expiresAt: endMs === Infinity ? undefined : formatExpiry(endMs),
  }));
  const mfaMaxAgeSeconds = mfa && mfa.maxAgeMs / 1_000;
  const labels = { pairs: formatLabels(getNodeLabels(activePolicy.rules.policy.siteLabels?.get(leaf), node)) };
  const { login } = request;
  const lacksLogin = login !== undefined && !logins.includes(login);
  return {
    allowed: allowed && !lacksLogin,
    rule,
    reason: `${reason}${lacksLogin ? explainMissingLogin(activePolicy, question, groups, login) : atAgent + atLogin}${unknown}`,
    mfaMaxAgeSeconds,
    version,
    logins,
    labels,
    expiresAt: untilMs === undefined ? undefined : formatExpiry(untilMs),
    ...(databasePort !== undefined && { database: { port, roles } }),
    loginExpiries: activePolicy.decisions
      .findLoginExpiries(question, groups)
      .map((atMs) => (atMs === Infinity ? '' : formatExpiry(atMs))),
  };
}

/**
 * Returns a suffix for a decision's reason if the node's agent is unsupported, or its owner has closed or locked it. The
 * decision itself is unchanged, because such restrictions are not part of the policy.
 */
function explainRestriction(mirror: RegistryStore['mirror'], { leaf, node }: admin.CheckPolicyRequest): string {
  const restriction = listRestrictedNodes(mirror, leaf).find((each) => each.name === node)?.restriction;
  if (restriction === undefined)
    return listUnsupportedNodes(mirror, leaf).some(({ name }) => name === node)
      ? `; however, the agent of ${node}.${leaf} is older than ${SUPPORT_WINDOW.agents}, and serves no ordinary user until it is upgraded`
      : '';
  const effect =
    restriction === 'locked' ? 'accepts only logins signed with a key that the owner lists' : 'refuses everyone';
  return `; however, ${node}.${leaf} is ${restriction} by its owner, and ${effect}`;
}

/** Returns a suffix for a decision's reason that explains why the user lacks the SSH login. */
function explainMissingLogin(
  activePolicy: ActivePolicy,
  question: Parameters<ActivePolicy['decisions']['decide']>[0],
  groups: readonly string[],
  login: string,
): string {
  const { allowed, requestable } = activePolicy.decisions.decide(question, groups);
  if (!allowed && requestable === undefined) return '';
  const rule = activePolicy.decisions.findRequestableLogin(question, login, groups);
  if (rule === undefined) return `; no rule grants the SSH login ${login}`;
  return `; the SSH login ${login} requires an approved request under rule ${rule.name}`;
}

/** A text that is based on an earlier version is not compared, because the version conflict explains it better. */
function describeShrinkage(active: StoredPolicy, yaml: string, expectedVersion: bigint): string | undefined {
  const lost = expectedVersion < active.version ? 0 : measurePolicyShrinkage(active.yaml, yaml);
  if (lost <= DEFAULT_MAX_REMOVALS) return undefined;
  return `the new policy has ${lost} rules and apps fewer than the active policy, and may be truncated`;
}

function shorterPolicyError(shrinkage: string): RegistryRequestError {
  const remedy = suggest(
    'edit-policy',
    'FILE --yes',
    'nothing was changed; if this is intended,',
    'nothing was changed; check it with xylem policy diff, and if this is intended, ' +
      'add --yes to xylem policy set (release 0.9 or later), or allowShorter: true to the API request',
  );
  return new RegistryRequestError('invalid', shrinkage, remedy, { reason: 'shorter-policy' });
}

function outcomeToWire(outcome: SetPolicyResult): admin.SetPolicyResponse {
  switch (outcome.kind) {
    case 'set':
      return { version: BigInt(outcome.version), warnings: [...outcome.warnings], problems: [] };
    case 'valid':
      return { version: 0n, warnings: [...outcome.warnings], problems: [] };
    case 'invalid':
      return { version: 0n, warnings: [], problems: [...outcome.problems] };
  }
}

/** `groups` may include hypothetical groups from `xylem policy check`, and the user need not exist. */
function needsMfaToLogIn(activePolicy: ActivePolicy, user: string, groups: readonly string[]): boolean {
  const [{ policy }, record] = [activePolicy.rules, activePolicy.user(user)];
  return requiresMfaToLogIn(policy, user, groups) || (record !== undefined && isMfaRequiredFor(policy, record));
}
