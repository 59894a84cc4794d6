/**
 * Issues, lists and revokes delegated logins. The scope is enforced from the certificate, not from the stored record.
 */
import { randomInt } from 'node:crypto';
import { delegationRequestSchema } from '@xylem/api';
import type { DelegationCreation } from '@xylem/api';
import {
  escapeUnprintable,
  formatTarget,
  isNetworkHost,
  isUdp,
  normalizeUserName,
  parseTarget,
  suggest,
} from '@xylem/base';
import type { DelegatedTarget, Delegation, Target } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, EnrolmentCall, Operation } from '@xylem/operations/operation';
import { authenticateConnection } from '@xylem/operations/proofs';
import type { SignedLogin } from '@xylem/operations/proofs';
import { parseBody, readTarget } from '@xylem/operations/request-body';
import {
  AUTHORITY_PREFIX,
  CsrError,
  REVOCATIONS_PREFIX,
  decodeRevocation,
  delegationRevocationName,
  delegationSchema,
  encodeDelegation,
  loginId,
  putRevocation,
  rootRevocationName,
} from '@xylem/pki';
import { describeDelegatedTarget, findMfaDenial, isClusterTarget } from '@xylem/policy';
import { AdminService, UserService, selectPage } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import { buildEnrolmentResponse } from '../../certificates/identities/enrolment-response.ts';
import { formatIdentityPath } from '../../certificates/identities/enrolments.ts';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { scanJoinedAgents } from '../../machines/inventory/joined-agents.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import { runAudited } from '../../store/audited-change.ts';
import { findIsCluster, findReportedPorts, findMeantApp } from '../../access/policy/listed-nodes.ts';

type Services = Pick<
  AccountServices,
  'activePolicy' | 'audit' | 'caService' | 'callers' | 'domain' | 'logins' | 'settings' | 'store' | 'verifier'
>;

/** Chosen so that a user's delegated logins fit in one response, even if all have the largest scope. */
const MAX_DELEGATIONS_PER_USER = 40;
/** The scope is embedded in the certificate, which must fit in every signed request (at most 8 KiB). */
const MAX_SCOPE_CHARACTERS = 2_000;
/**
 * Rate limit on creating delegated logins. Each creation signs a certificate, and writes to the store and the audit
 * log.
 */
const CREATIONS = { perSecond: 5, burst: 100 };

/** Root proxies report a new node after 3 s. The wait must leave time to respond within RESPONSE_TIMEOUT_MS. */
const NEW_NODE_MS = 3_500;

const SSH_PORT = 22;
export const DELEGATIONS_PREFIX = `${AUTHORITY_PREFIX}delegations/`;

const recordSchema = z.object({ parentAtMs: z.int(), delegation: delegationSchema });
export const decodeDelegationRecord = jsonDecoder(recordSchema);
interface DelegationRecord {
  /** The issue time of the parent login. The delegated login ends when its parent does. */
  readonly parentAtMs: number;
  readonly delegation: Delegation;
}

/** A root proxy must not turn an access token into a certificate. */
const OWN_DELEGATIONS = { caller: 'user', viaRootProxy: 'never', needsBuiltInCa: true } as const;

export const DELEGATION_OPERATIONS: readonly Operation<Services>[] = [
  operation(UserService.createDelegation, {
    route: 'POST /v1/me/delegations',
    ...OWN_DELEGATIONS,
    creates: true,
    rateLimit: CREATIONS,
    handle: async ({ name, durationMs, scope: targets, request, mfaProof }, context) => {
      const scope = targets.map(({ target, privileges, databases }) => ({
        ...readTarget(parseTarget(target)),
        ...(privileges.length > 0 && { privileges }),
        ...(databases.length > 0 && { databases }),
      }));
      const fields = { name, durationMs: Number(durationMs), scope, request, mfaProof: mfaProof.trim() };
      const parent = authenticateConnection(context);
      const wanted = parseBody(delegationRequestSchema.shape.create.unwrap(), fields);
      const mfaRemedy = "then send the contents of your login's mfa-proof file as mfaProof";
      const { delegation, mfaUntilMs, ...issued } = await issueDelegation(wanted, parent, context, mfaRemedy);
      return {
        ...issued,
        delegation: toWire(context.callerName, delegation),
        mfaUntilMs: mfaUntilMs === undefined ? undefined : BigInt(mfaUntilMs),
      };
    },
  }),
  operation(UserService.listOwnDelegations, {
    route: 'GET /v1/me/delegations',
    ...OWN_DELEGATIONS,
    handle: (request, context) => listPage(context.callerName, request, context),
  }),
  operation(UserService.revokeOwnDelegation, {
    route: 'DELETE /v1/me/delegations/{id}',
    ...OWN_DELEGATIONS,
    mayRemoveAccess: true,
    foundIf: 'revoked',
    handle: ({ id }, context) => revokeDelegationById(context.callerName, id, context),
  }),
  operation(AdminService.listDelegations, {
    route: 'GET /v1/delegated-logins',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: (request, context) =>
      listPage(request.user === '' ? undefined : readUserName(request.user), request, context),
  }),
  operation(AdminService.revokeDelegation, {
    route: 'DELETE /v1/delegated-logins/{user}/{id}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    foundIf: 'revoked',
    handle: ({ user, id }, context) => revokeDelegationById(readUserName(user), id, context, context.actor),
  }),
];

/** Returns the valid delegated logins of one user, or of all users. */
export async function listDelegations(
  owner: string | undefined,
  services: Services,
): Promise<readonly { user: string; delegation: Delegation }[]> {
  const prefix = owner === undefined ? DELEGATIONS_PREFIX : `${DELEGATIONS_PREFIX}${owner}/`;
  return (await services.store.list(prefix, decodeDelegationRecord)).flatMap(({ key, record }) => {
    const user = key.slice(DELEGATIONS_PREFIX.length, key.lastIndexOf('/'));
    return record !== undefined && isValid(user, record, services) ? { user, delegation: record.delegation } : [];
  });
}

async function listPage(
  owner: string | undefined,
  page: Omit<admin.ListDelegationsRequest, 'user'>,
  services: Services,
): Promise<admin.ListDelegationsResponse> {
  const valid = (await listDelegations(owner, services)).map(({ user, delegation }) => toWire(user, delegation));
  const { records, nextPageToken } = selectPage(valid, ({ user, id }) => `${user}/${id}`, page);
  return { delegations: records, nextPageToken };
}

export async function revokeDelegationById(
  user: string,
  id: string,
  context: (Call | EnrolmentCall) & Services,
  actor?: string,
): Promise<{ revoked: boolean }> {
  const { record } = await openRecords(context).read(`${user}/${id}`);
  if (record !== undefined) await revokeDelegation(user, record, context, actor);
  return { revoked: record !== undefined };
}

function readUserName(text: string): string {
  const name = normalizeUserName(text);
  if (name !== undefined) return name;
  throw new RegistryRequestError('invalid', `invalid user name "${escapeUnprintable(text)}"`, suggest('see-users'));
}

function toWire(user: string, { id, name, untilMs, scope }: Delegation): admin.Delegation {
  const targets = scope.map(({ privileges, databases = [], ...target }) => ({
    target: formatTarget(target),
    privileges: [...privileges],
    databases: [...databases],
  }));
  return { user, id, name, expiresAtMs: BigInt(untilMs), targets };
}

function isValid(user: string, { parentAtMs, delegation }: DelegationRecord, { callers }: Services): boolean {
  return (
    delegation.untilMs > Date.now() &&
    callers.finalRefusal(`user/${user}`, parentAtMs) === undefined &&
    callers.finalRefusal(delegationRevocationName(user, delegation.id), 0) === undefined
  );
}

/** Throws if the user has reached a limit on delegated logins. The login with this `id` is not counted. */
async function assertRoomFor(user: string, id: string, context: Services): Promise<void> {
  const others = (await openRecords(context).list(`${user}/`)).filter(({ delegation }) => delegation.id !== id);
  const valid = others.filter((each) => isValid(user, each, context)).length;
  if (valid >= MAX_DELEGATIONS_PER_USER)
    throw new RegistryRequestError(
      'invalid',
      `you have ${valid} delegated logins, and the limit is ${MAX_DELEGATIONS_PER_USER}`,
      'revoke one: xylem delegate rm',
    );
  const { maxUnexpiredDelegations } = context.settings;
  if (maxUnexpiredDelegations === undefined) return;
  const revocations = context.store.mirror.under(REVOCATIONS_PREFIX).filter((text) => {
    const name = decodeRevocation(text)?.identity ?? '';
    // Only delegated logins have 12-digit IDs. The IDs of ordinary logins are shorter.
    const [, revokedId = ''] = /^login\/(\d{12})-/.exec(name) ?? [];
    return name === delegationRevocationName(user, revokedId);
  });
  const unexpired = others.length + revocations.length;
  if (unexpired >= maxUnexpiredDelegations)
    throw new RegistryRequestError(
      'invalid',
      `you have ${unexpired} delegated logins that have not expired, including revoked ones`,
      'wait until some expire, and then use a shorter --for',
    );
}

export async function revokeDelegation(
  user: string,
  { parentAtMs, delegation }: DelegationRecord,
  context: (Call | EnrolmentCall) & Services,
  actor = `user/${user}`,
): Promise<void> {
  const { store, audit, address } = context;
  const { id, name, untilMs } = delegation;
  const revocation = {
    identity: delegationRevocationName(user, id),
    beforeMs: parentAtMs + 1,
    reason: `the delegated login ${name} has ended`,
  };
  if (untilMs < Date.now() || context.callers.refusal(revocation.identity, 0) !== undefined) return;
  const steps = [
    putRevocation(revocation, Date.now(), untilMs),
    { type: 'delete', key: openRecords(context).key(`${user}/${id}`) } as const,
  ];
  const details = { address, issuedAtMs: parentAtMs, notAfterMs: untilMs, delegate: name, delegation: id };
  const entry = { kind: 'user.logout', actor, subject: `user/${user}`, details } as const;
  await runAudited(audit, entry, () => store.commit({ compares: [], steps }));
}

function openRecords({ store }: Services): Collection<DelegationRecord> {
  return new Collection<DelegationRecord>(store, DELEGATIONS_PREFIX, decodeDelegationRecord);
}

/** @param mfaRemedy The step that follows `xylem mfa verify`, if the request lacks a recent second factor. */
export async function issueDelegation(
  wanted: DelegationCreation,
  parent: SignedLogin,
  context: (Call | EnrolmentCall) & Services,
  mfaRemedy: string = '',
) {
  const { caService, domain, logins } = context;
  const { user, issuedAtMs } = parent;
  if (user.startsWith(ADMIN_PREFIX))
    throw new RegistryRequestError('denied', 'the local administrator cannot delegate', 'run: xylem login');
  await waitForNewNodes(user, wanted.scope, context);
  const delegation = {
    id: String(randomInt(1e11, 1e12)),
    name: wanted.name,
    untilMs: Math.min(Date.now() + wanted.durationMs, parent.notAfterMs),
    scope: wanted.scope.map((each) => resolveTarget(user, each, context)),
  };
  if (new Set(delegation.scope.map((each) => formatTarget(each))).size < delegation.scope.length)
    throw new RegistryRequestError(
      'invalid',
      'a node is named both with and without its port',
      'write the node the same way each time',
    );
  if (encodeDelegation(delegation).length > MAX_SCOPE_CHARACTERS)
    throw new RegistryRequestError(
      'invalid',
      'the scope is too large for one certificate',
      'name fewer nodes, accounts or roles',
    );
  await assertRoomFor(user, delegation.id, context);
  const mfaAtMs = await readMfaTime(wanted.mfaProof, parent, context);
  const mfaUntilMs = Math.min(
    ...delegation.scope.map((target) => checkTarget({ ...target, user }, delegation, mfaAtMs, mfaRemedy, context)),
  );
  const identity = { kind: 'delegate', user, delegation } as const;
  const { issuer, trust } = caService.keyring;
  const certificate = await issuer
    .sign(identity, wanted.request, Math.max(1, delegation.untilMs - Date.now()), issuedAtMs)
    .catch((error: unknown) => {
      throw error instanceof CsrError ? new RegistryRequestError('invalid', error.message) : error;
    });
  // Require the same root CA as the parent login. Otherwise, distrusting that root would leave the delegated login
  // valid.
  if (parent.root !== rootRevocationName(certificate.root))
    throw new RegistryRequestError('denied', 'your login is from before the CA was rotated', 'run: xylem login');
  const { untilMs, scope } = delegation;
  await storeDelegation(user, { parentAtMs: issuedAtMs, delegation }, context);
  const enrolled = {
    identity: formatIdentityPath(identity, domain),
    generation: 1,
    certificate,
    trustGeneration: trust.generation,
  };
  return {
    ...buildEnrolmentResponse(enrolled, domain),
    delegation,
    ...(mfaAtMs > 0 && { mfaProof: logins.mfa.prove(user, issuedAtMs, certificate.keyFingerprint, mfaAtMs) }),
    ...(mfaUntilMs < untilMs && { mfaUntilMs }),
    warnings: scope.flatMap((target, at) => (wanted.scope[at]?.privileges ? warnOfLimit(target, context) : [])),
  };
}

async function storeDelegation(
  user: string,
  record: DelegationRecord,
  context: (Call | EnrolmentCall) & Services,
): Promise<void> {
  const { audit, address } = context;
  const { id, name, untilMs, scope } = record.delegation;
  const details = {
    address,
    name,
    delegation: id,
    scope: scope.map(describeDelegatedTarget).join('; '),
    notAfterMs: untilMs,
  };
  await runAudited(audit, { kind: 'user.delegated', actor: `user/${user}`, subject: name, details }, async () => {
    const records = openRecords(context);
    await records.put(`${user}/${id}`, record, Math.max(1_000, untilMs - Date.now()));
    // Check the limit again after the write, because concurrent requests may all have passed the first check.
    await assertRoomFor(user, id, context).catch(async (error: unknown) => {
      await records.delete(`${user}/${id}`);
      throw error;
    });
    return true;
  });
}

/**
 * Waits for the report of nodes that may just have been added. `xylem ls` lists a node before the registry knows its
 * port, or that it is a database.
 */
async function waitForNewNodes(
  user: string,
  scope: DelegationCreation['scope'],
  { activePolicy: { decisions }, store: { mirror } }: Services,
): Promise<void> {
  const awaited = scope.filter(({ leaf, node, port, privileges, databases }) => {
    if (isNetworkHost(node) || findReportedPorts(mirror, { leaf, node }) !== undefined) return false;
    if (scanJoinedAgents(mirror, (each) => each === leaf).next().done === true) return false;
    if (!port || (privileges ?? databases) !== undefined) return true;
    return decisions.decideDelegation({ user, leaf, node, port }).kind === 'denied';
  });
  if (awaited.length === 0) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const stop = mirror.onChange(() => {
    if (awaited.every((target) => findReportedPorts(mirror, target) !== undefined)) resolve();
  });
  await withDeadline(promise, NEW_NODE_MS);
  stop();
}

/**
 * Resolves a target's default port and privileges now, so that the delegate does not inherit accounts and roles that
 * the user gains later.
 */
function resolveTarget(
  user: string,
  wanted: DelegationCreation['scope'][number],
  context: (Call | EnrolmentCall) & Services,
): DelegatedTarget {
  const { activePolicy, store } = context;
  const { decisions } = activePolicy;
  const { leaf, node, databases } = wanted;
  const app = findMeantApp(store.mirror, activePolicy.rules.policy, wanted);
  if (app !== undefined)
    throw new RegistryRequestError(
      'denied',
      `${app} is an app, which a delegated login cannot open`,
      suggest(
        'share-app',
        app,
        'to create a key instead, an administrator can',
        `an administrator can create a key instead: xylem apps share ${app}`,
      ),
    );
  const [only, ...others] = new Set(findReportedPorts(store.mirror, wanted)?.ports);
  const port =
    wanted.port || (decisions.findDatabasePort(wanted) ?? (others.length === 0 ? only : undefined) ?? SSH_PORT);
  const name = formatTarget({ leaf, node, port });
  const grant = decisions.decideDelegation({ user, leaf, node, port });
  const ifNew = only === undefined ? 'if the node is new, try again in a minute' : '';
  if (grant.kind === 'denied') throw new RegistryRequestError('denied', grant.detail, ifNew);
  const missing = wanted.privileges?.find((each) => !grant.privileges.includes(each));
  if (missing !== undefined) {
    const remedy = `you can delegate: ${grant.privileges.join(', ') || 'no account or role'}`;
    throw new RegistryRequestError(
      'denied',
      `no rule lets you delegate ${escapeUnprintable(missing)} on ${name}`,
      only === undefined
        ? `${remedy}; no agent has reported this node, so check its name, or try again in a minute`
        : remedy,
    );
  }
  if (databases !== undefined && !decisions.isDatabase(wanted))
    throw new RegistryRequestError('invalid', `${name} is not a database`, 'leave out --database');
  if (wanted.privileges !== undefined && findEnforcer({ leaf, node, port }, context) === 'nothing')
    throw new RegistryRequestError(
      'invalid',
      `cannot limit ${name} to an account or role, because its agent reports no SSH server, database or Kubernetes cluster there`,
      'leave out the account or role to delegate the whole port; for an SSH server, connect once with xylem ssh and try again in a minute',
    );
  return { leaf, node, port, privileges: wanted.privileges ?? grant.privileges, ...(databases && { databases }) };
}

/** Returns which component enforces a restriction to certain accounts or roles on the target. */
function findEnforcer(
  target: Target,
  { activePolicy, store: { mirror } }: Services,
): 'agent' | 'kubernetes' | 'nothing' | 'unknown' {
  const { port } = target;
  const { ports = [], sshPorts = [] } = findReportedPorts(mirror, target) ?? {};
  if (port === SSH_PORT || sshPorts.includes(port) || activePolicy.decisions.isDatabase(target)) return 'agent';
  if (isClusterTarget({ ...target, isCluster: findIsCluster(mirror, target) })) return 'kubernetes';
  // Agents up to 0.8 report SSH ports only for listed nodes with several ports. Elsewhere a TCP port may still be SSH.
  return isUdp(port) || new Set(ports).size > 1 ? 'nothing' : 'unknown';
}

function warnOfLimit(target: Target, context: Services): readonly string[] {
  const [enforcer, name] = [findEnforcer(target, context), formatTarget(target)];
  if (enforcer === 'kubernetes') return [`on ${name}, the role bindings for your own user name also apply`];
  return enforcer === 'unknown' ? [`the limit to an account applies only if ${name} is an SSH server`] : [];
}

/**
 * Throws unless the delegated login could connect to the target now. Returns the time at which the second factor
 * verification becomes too old for that target.
 */
function checkTarget(
  question: DelegatedTarget & { readonly user: string },
  delegation: Delegation,
  mfaAtMs: number,
  mfaRemedy: string,
  { activePolicy }: (Call | EnrolmentCall) & Services,
): number {
  const grant = activePolicy.decisions.decideDelegation(question, delegation);
  if (grant.kind === 'denied') throw new RegistryRequestError('denied', grant.detail, '');
  const stale = findMfaDenial(grant.mfa, question, mfaAtMs, Date.now());
  if (stale !== undefined) throw new RegistryRequestError('denied', stale, mfaRemedy);
  return mfaAtMs + (grant.mfa?.maxAgeMs ?? Infinity);
}

async function readMfaTime(
  text: string | undefined,
  { user, issuedAtMs, key }: SignedLogin,
  { verifier }: (Call | EnrolmentCall) & Services,
): Promise<number> {
  const verdict = await verifier.mfa(text ?? '');
  const proof = verdict.kind === 'refused' ? undefined : verdict.content;
  return proof?.user === user && proof.login === loginId(user, issuedAtMs) && proof.key === key
    ? proof.verifiedAtMs
    : 0;
}
