import type { JoinOrigin } from '@xylem/operations/operation';
import {
  decideJoin,
  decodeIdentity,
  decodeToken,
  findBoundSite,
  identityKey,
  joinTokenHash,
  planJoin,
  resolveJoinIdentity,
  tokenKey,
} from '@xylem/pki';
import type { TokenJoinRequest } from '@xylem/pki';
import { formatLabels } from '@xylem/policy/labels';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import type { EnrolmentResult } from '../../certificates/identities/enrolments.ts';
import { planRename } from '../../certificates/identities/site-removals.ts';
import { decideJoinSuccession } from '../../certificates/identities/succession.ts';
import { isSameHash } from '../../store/hashed-secrets.ts';
import { mergeTransactions, retryOnConflict } from '../../store/transaction.ts';
import { planTokenLabels } from './token-labels.ts';
import { checkTokenSource } from './token-sources.ts';

interface JoinRequest {
  readonly secret: string;
  readonly role: TokenJoinRequest['role'];
  readonly leaf: string | undefined;
  readonly name: string;
  /** PKCS #10 PEM. */
  readonly request: string;
  /** The fingerprint of a certified key for which the machine has proved possession. */
  readonly heldKey?: string | undefined;
}

/**
 * Spends a join token in the transaction that records the new certificate.
 * Rejects with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export async function redeemJoinToken(
  { store, enrolments }: Pick<CaService, 'store' | 'enrolments'>,
  joinRequest: JoinRequest,
  address: string,
  origin: JoinOrigin = { client: address, peer: address },
): Promise<EnrolmentResult> {
  const hash = joinTokenHash(joinRequest.secret);
  const key = await enrolments.fingerprintRequest(joinRequest.request);
  const tokenRequest: TokenJoinRequest = {
    role: joinRequest.role,
    leaf: joinRequest.leaf,
    name: joinRequest.name,
    key,
  };
  return retryOnConflict(async () => {
    const token = await store.read(tokenKey(hash), decodeToken);
    const { record } = token;
    if (record !== undefined && !isSameHash(record.hash, hash))
      throw new Error('join token record does not match its store key');
    const name = record === undefined ? undefined : resolveJoinIdentity(record, tokenRequest);
    const identity = name === undefined ? undefined : await store.read(identityKey(name), decodeIdentity);
    const decision = decideJoin(tokenRequest, token, identity, Date.now());
    if (decision.kind === 'refused' || identity === undefined) return enrolments.refuse(decision, address, hash);
    const refusal = record && checkTokenSource(record, origin);
    if (refusal !== undefined) {
      enrolments.recordRefusal(refusal.code, address, hash);
      throw refusal;
    }
    const labels = decision.repeat ? undefined : record?.labels;
    const labelling = await planTokenLabels(store, record?.leaf ?? '', labels, record?.createdAtMs ?? 0);
    const heldKey = decision.repeat ? key : joinRequest.heldKey;
    const renamedFrom = record?.renamedFrom;
    const rename = planRename(decision.identity, renamedFrom);
    return enrolments.issue(
      { ...decision, succession: record && decideJoinSuccession(record, identity.record, heldKey) },
      joinRequest.request,
      address,
      (issued) => mergeTransactions(planJoin(decision, token, identity, issued), labelling, rename),
      {
        kind: 'identity.joined',
        actor: address,
        details: { token: hash.slice(0, 8), ...(labels && { labels: formatLabels(labels).join(',') }) },
        change: { renamedFrom, site: record && findBoundSite(record) },
      },
    );
  });
}
