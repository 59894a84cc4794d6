/** Issues, lists and revokes delegated logins. Their certificates hold their scope, so the records serve only the list. */
import { randomInt } from 'node:crypto';
import { DELEGATIONS_PATH, delegationRequestSchema } from '@xylem/api';
import type { DelegationCreation } from '@xylem/api';
import { escapeUnprintable, formatTarget, parseJson } from '@xylem/base';
import type { DelegatedTarget, Delegation } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import { authenticateSignature } from '@xylem/operations/proofs';
import type { SignedLogin } from '@xylem/operations/proofs';
import { parseBody, parseRequestJson, signedBody } from '@xylem/operations/request-body';
import {
  AUTHORITY_PREFIX,
  CsrError,
  delegationRevocationName,
  delegationSchema,
  encodeDelegation,
  loginId,
  putRevocation,
  rootRevocationName,
} from '@xylem/pki';
import { describeDelegatedTarget, findMfaDenial } from '@xylem/policy';
import * as z from 'zod';
import type { EnrolmentContext, Operation } from '../api/services.ts';
import { buildEnrolmentResponse } from '../ca/enrolment-response.ts';
import { formatIdentityPath } from '../ca/enrolments.ts';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';
import { Collection, jsonDecoder } from '../store/collection.ts';
import { runAudited } from '../store/audited-change.ts';
import { findReportedPorts } from '../policy/listed-nodes.ts';

/** A list of the largest ones fits in one response. */
const MAX_DELEGATIONS_PER_USER = 40;
/** The certificate is part of every signed request, which may have 8 KiB. */
const MAX_SCOPE_CHARACTERS = 2_000;

const SSH_PORT = 22;

const recordSchema = z.object({ parentAtMs: z.int(), delegation: delegationSchema });
interface DelegationRecord {
  /** The issue time of the login that it ends with. */
  readonly parentAtMs: number;
  readonly delegation: Delegation;
}

export const DELEGATIONS: Operation = enrolmentOperation(
  { path: DELEGATIONS_PATH, body: signedBody(z.string().max(6_000)) },
  {
    caller: 'user',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    proof: authenticateSignature,
    mayRemoveAccess: ({ request }) => delegationRequestSchema.safeParse(parseJson(request)).data?.revoke !== undefined,
    handle: async ({ request }, context, login) => {
      const { create, revoke } = parseBody(delegationRequestSchema, parseRequestJson(request));
      const stored = await openRecords(context).list(`${login.user}/`);
      const valid = stored.filter(
        ({ parentAtMs, delegation }) =>
          delegation.untilMs > Date.now() &&
          context.callers.refusal(`user/${login.user}`, parentAtMs) === undefined &&
          context.callers.refusal(delegationRevocationName(login.user, delegation.id), 0) === undefined,
      );
      if (create !== undefined && valid.length >= MAX_DELEGATIONS_PER_USER)
        throw new RegistryRequestError(
          'invalid',
          `you have ${valid.length} delegated logins`,
          'revoke one: xylem delegate rm',
        );
      if (create !== undefined) return issue(create, login, context);
      const revoked = valid.find(({ delegation }) => delegation.id === revoke);
      if (revoked !== undefined) await revokeDelegation(login.user, revoked, context);
      return { delegations: valid.flatMap((each) => (each === revoked ? [] : each.delegation)) };
    },
  },
);

export async function revokeDelegation(
  user: string,
  { parentAtMs, delegation }: DelegationRecord,
  context: EnrolmentContext,
): Promise<void> {
  const { store, audit, address } = context;
  const { id, name, untilMs } = delegation;
  const revocation = {
    identity: delegationRevocationName(user, id),
    beforeMs: parentAtMs + 1,
    reason: `the delegated login ${name} has ended`,
  };
  if (context.callers.refusal(revocation.identity, 0) !== undefined) return;
  const steps = [
    putRevocation(revocation, Date.now(), Math.max(untilMs, Date.now())),
    { type: 'delete', key: openRecords(context).key(`${user}/${id}`) } as const,
  ];
  const details = { address, issuedAtMs: parentAtMs, notAfterMs: untilMs, delegate: name, delegation: id };
  const entry = { kind: 'user.logout', actor: `user/${user}`, subject: `user/${user}`, details } as const;
  await runAudited(audit, entry, () => store.commit({ compares: [], steps }));
}

function openRecords({ store }: EnrolmentContext): Collection<DelegationRecord> {
  return new Collection<DelegationRecord>(store, `${AUTHORITY_PREFIX}delegations/`, jsonDecoder(recordSchema));
}

async function issue(wanted: DelegationCreation, parent: SignedLogin, context: EnrolmentContext): Promise<object> {
  const { caService, audit, domain, address, logins } = context;
  const { user, issuedAtMs } = parent;
  if (user.startsWith(ADMIN_PREFIX))
    throw new RegistryRequestError('denied', 'the local administrator cannot delegate', 'run: xylem login');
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
      'write it the same way each time',
    );
  if (encodeDelegation(delegation).length > MAX_SCOPE_CHARACTERS)
    throw new RegistryRequestError(
      'invalid',
      'the scope is too large for one certificate',
      'name fewer nodes, accounts or roles',
    );
  const mfaAtMs = await readMfaTime(wanted.mfaProof, parent, context);
  const mfaUntilMs = Math.min(
    ...delegation.scope.map((target) => checkTarget({ ...target, user }, delegation, mfaAtMs, context)),
  );
  const identity = { kind: 'delegate', user, delegation } as const;
  const { issuer, trust } = caService.keyring;
  const certificate = await issuer
    .sign(identity, wanted.request, Math.max(1, delegation.untilMs - Date.now()), issuedAtMs)
    .catch((error: unknown) => {
      throw error instanceof CsrError ? new RegistryRequestError('invalid', error.message) : error;
    });
  // Otherwise distrusting the parent's root would leave the delegated login valid.
  if (parent.root !== rootRevocationName(certificate.root))
    throw new RegistryRequestError('denied', 'your login is from before the CA was rotated', 'run: xylem login');
  const { id, name, untilMs, scope } = delegation;
  const details = {
    address,
    name,
    delegation: id,
    scope: scope.map(describeDelegatedTarget).join('; '),
    notAfterMs: untilMs,
  };
  await runAudited(audit, { kind: 'user.delegated', actor: `user/${user}`, subject: name, details }, () =>
    openRecords(context)
      .put(`${user}/${id}`, { parentAtMs: issuedAtMs, delegation }, Math.max(1_000, untilMs - Date.now()))
      .then(() => true),
  );
  const enrolled = {
    identity: formatIdentityPath(identity, domain),
    generation: 1,
    certificate,
    trustGeneration: trust.generation,
  };
  return {
    ...buildEnrolmentResponse(enrolled, domain),
    ...(mfaAtMs > 0 && { mfaProof: logins.mfa.prove(user, issuedAtMs, certificate.keyFingerprint, mfaAtMs) }),
    ...(mfaUntilMs < untilMs && { mfaUntilMs }),
  };
}

/** Spells out the port and the privileges, so that accounts and roles which the user gains later do not pass to the delegate. */
function resolveTarget(
  user: string,
  wanted: DelegationCreation['scope'][number],
  { access, store }: EnrolmentContext,
): DelegatedTarget {
  const policy = access.activePolicy;
  const { leaf, node, databases } = wanted;
  const [only, ...others] = new Set(findReportedPorts(store.mirror, wanted)?.ports);
  const port = wanted.port || (policy.findDatabasePort(wanted) ?? (others.length === 0 ? only : undefined) ?? SSH_PORT);
  const name = formatTarget({ leaf, node, port });
  const grant = policy.decideDelegation({ user, leaf, node, port });
  const ifNew = only === undefined ? 'if the node is new, try again in a minute' : '';
  if (grant.kind === 'denied') throw new RegistryRequestError('denied', grant.detail, ifNew);
  const missing = wanted.privileges?.find((each) => !grant.privileges.includes(each));
  if (missing !== undefined) {
    const remedy = `you can delegate: ${grant.privileges.join(', ') || 'no account or role'}`;
    throw new RegistryRequestError(
      'denied',
      `no rule lets you delegate ${escapeUnprintable(missing)} on ${name}`,
      remedy,
    );
  }
  if (databases !== undefined && !policy.isDatabase(wanted))
    throw new RegistryRequestError('invalid', `${name} is not a database`, 'leave out --database');
  return { leaf, node, port, privileges: wanted.privileges ?? grant.privileges, ...(databases && { databases }) };
}

/** Throws unless the delegated login could connect now. Returns when its second factor becomes too old for that. */
function checkTarget(
  question: DelegatedTarget & { readonly user: string },
  delegation: Delegation,
  mfaAtMs: number,
  { access }: EnrolmentContext,
): number {
  const grant = access.activePolicy.decideDelegation(question, delegation);
  if (grant.kind === 'denied') throw new RegistryRequestError('denied', grant.detail, '');
  const stale = findMfaDenial(grant.mfa, question, mfaAtMs, Date.now());
  if (stale !== undefined) throw new RegistryRequestError('denied', stale, '');
  return mfaAtMs + (grant.mfa?.maxAgeMs ?? Infinity);
}

async function readMfaTime(
  text: string | undefined,
  { user, issuedAtMs, key }: SignedLogin,
  { verifier }: EnrolmentContext,
): Promise<number> {
  const verdict = await verifier.mfa(text ?? '');
  const proof = verdict.kind === 'refused' ? undefined : verdict.content;
  return proof?.user === user && proof.login === loginId(user, issuedAtMs) && proof.key === key
    ? proof.verifiedAtMs
    : 0;
}
