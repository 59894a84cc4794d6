import { isDeepStrictEqual } from 'node:util';
import { RateQuota, toPrintableAscii } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { addressLimitKey } from '@xylem/service';
import type { AuditLog } from '@xylem/audit';
import { parseLabels } from '@xylem/policy/labels';
import { Secret, compareUnchanged, loginId, toCertificateTime } from '@xylem/pki';
import type { IdentityRecord, PresentedCertificate, TransactionPlan } from '@xylem/pki';
import { MAX_ACCESS_LIFETIME_MS } from '@xylem/pki/statements';
import type { StatementSigner } from '@xylem/pki/statements';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import { formatIdentityPath } from '../../certificates/identities/enrolments.ts';
import type { EnrolmentResult, WorkloadIssuance } from '../../certificates/identities/enrolments.ts';
import { planTokenLabels } from '../../machines/joining/token-labels.ts';
import { formatWorkloadOwner } from '../../certificates/identities/workload-owner.ts';
import { LoginTimeAllocator } from '../users/issue-times.ts';
import { USED_ID_TOKENS_PREFIX, getServiceAccountId } from '../../store/records/workload-records.ts';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';
import type { UserLoginResult } from './logins.ts';
import { WorkloadTokenVerifier } from '../workloads/workload-tokens.ts';
import type { MatchedIdToken } from '../workloads/workload-tokens.ts';
import { mergeTransactions } from '../../store/transaction.ts';
import type { UserStore } from '../users/users.ts';
import type { ServiceAccountStore } from '../workloads/service-accounts.ts';
import type { WorkloadRuleStore } from '../workloads/workload-rules.ts';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';

export interface WorkloadLoginDeps {
  readonly domain: string;
  readonly caService: Pick<CaService, 'store' | 'enrolments'>;
  readonly users: UserStore;
  readonly serviceAccounts: ServiceAccountStore;
  readonly workloadRules: WorkloadRuleStore;
  readonly activePolicy: ActivePolicy;
  readonly signer: Pick<StatementSigner, 'accessToken'>;
  readonly audit: AuditLog;
  /** The longest lifetime of a login. */
  readonly userTtlMs: number;
}

interface WorkloadRequest {
  readonly idToken: string;
  /** PKCS #10 in PEM format. */
  readonly request: string;
  /** An earlier certificate, if the client proved that it holds the key. */
  readonly previous: PresentedCertificate | undefined;
  /** Client IP address. */
  readonly address: string;
}

/** Whether a certificate is an agent's latest one on record, a later one that could not be recorded, or neither. */
type CertificateStanding = 'recorded' | 'unrecorded' | 'other';

const API_KEY_LOGIN_MS = 3_600_000;
/** Rate limit on failed attempts per client network on each replica. It also bounds a network's concurrent attempts. */
const FAILURES = { perSecond: 2, burst: 300 } as const;
const MAX_COUNTED = 10_000;

/**
 * Issues certificates to workloads that present an ID token or an API key.
 *
 * Methods reject with a RegistryRequestError or a StoreDownError.
 */
export class WorkloadLoginService {
  readonly #deps: WorkloadLoginDeps;
  readonly #verifier = new WorkloadTokenVerifier();
  readonly #failures = new RateQuota(FAILURES, MAX_COUNTED);
  readonly #loginTimes: LoginTimeAllocator;

  constructor(deps: WorkloadLoginDeps) {
    this.#deps = deps;
    this.#loginTimes = new LoginTimeAllocator(deps.caService.store);
  }

  /** Logs in as the service account of a matching rule. `account` selects one if several match. */
  logIn(input: WorkloadRequest, account: string | undefined): Promise<UserLoginResult> {
    return this.#guard('user.login-refused', input.address, async () => {
      const { token, rule } = await this.#selectRule(input.idToken, 'account', account);
      return this.#issueLogin(rule.account, input, rule.ttlSeconds * 1_000, auditDetails(token, rule), async (key) =>
        this.#planTokenUse(token, rule, key, (bound) => bound === input.previous?.key),
      );
    });
  }

  logInWithApiKey(text: string, input: Pick<WorkloadRequest, 'request' | 'address'>): Promise<UserLoginResult> {
    const { users, serviceAccounts } = this.#deps;
    const verify = async (): Promise<NonNullable<Awaited<ReturnType<typeof serviceAccounts.findKey>>>> => {
      const read = await serviceAccounts.findKey(text);
      if (
        read === undefined ||
        getServiceAccountId((await users.find(read.record.account)).record) !== read.record.accountId
      )
        throw new RegistryRequestError(
          'login-refused',
          'the API key is incorrect or was revoked',
          'see: xylem api-keys ls',
        );
      const { id, expiresAtMs } = read.record;
      if (expiresAtMs > Date.now()) return read;
      const message = `API key ${id} expired at ${new Date(expiresAtMs).toISOString()}`;
      throw new RegistryRequestError('login-refused', message, `create a new one: xylem api-keys rotate ${id}`);
    };
    return this.#guard('user.login-refused', input.address, async () => {
      const { account, id } = (await verify()).record;
      const authorize = async (): Promise<TransactionPlan> => serviceAccounts.planKeyUse(await verify());
      return this.#issueLogin(account, input, API_KEY_LOGIN_MS, { by: 'api-key', key: id }, authorize);
    });
  }

  /** Joins an agent to the leaf cluster of a matching rule, or gives an agent that has joined a new certificate. */
  join(input: WorkloadRequest, leaf: string | undefined, name: string): Promise<EnrolmentResult> {
    const { store, enrolments } = this.#deps.caService;
    const { previous } = input;
    return this.#guard('identity.refused', input.address, async () => {
      const { token, rule } = await this.#selectRule(input.idToken, 'leaf', leaf);
      const recordedKey = formatWorkloadOwner(token.issuer, token.subject);
      const labels = rule.labels.length === 0 ? undefined : parseLabels(rule.labels);
      const compare = (existing: IdentityRecord | undefined): CertificateStanding =>
        existing?.key === recordedKey ? compareWithRecord(previous, existing, this.#deps.domain) : 'other';
      return enrolments.issueToWorkload({
        identity: `leaf/${rule.leaf}/agent/${name}`,
        request: input.request,
        address: input.address,
        recordedKey,
        details: auditDetails(token, rule),
        mayGoUnrecorded: (existing) => compare(existing) !== 'other',
        authorize: async (key, existing) => {
          // After a renewal that went unrecorded, the token is still bound to a key that the agent has replaced.
          const isOwnKey = (bound: string): boolean => bound === previous?.key || compare(existing) === 'unrecorded';
          const use = await this.#planTokenUse(token, rule, key, isOwnKey);
          checkAgentName(existing, rule, [recordedKey, previous?.key]);
          return mergeTransactions(use, await planTokenLabels(store, rule.leaf, labels, rule.createdAtMs));
        },
      });
    });
  }

  async #selectRule(
    idToken: string,
    grant: 'account' | 'leaf',
    wanted: string | undefined,
  ): Promise<{ readonly token: MatchedIdToken; readonly rule: WorkloadRuleRecord }> {
    const { workloadRules, activePolicy } = this.#deps;
    if (!(await activePolicy.waitUntilLoaded(1_000)))
      throw new RegistryRequestError('unavailable', 'the registry has not loaded its rules yet', 'try again', {
        retryAfter: 1,
      });
    const [noun, flag] = grant === 'leaf' ? ['site', '--site'] : ['service account', '--service-account'];
    const candidates = workloadRules.cached.filter(
      (rule) => rule[grant] !== '' && rule[grant] === (wanted ?? rule[grant]),
    );
    const token = await this.#verifier.match(
      idToken,
      candidates,
      wanted === undefined ? `for a ${noun}` : `for ${noun} ${wanted}`,
    );
    const choices = [...new Set(token.rules.map((rule) => rule[grant]))];
    if (choices.length === 1) return { token, rule: token.rules[0] };
    const message = toPrintableAscii(`the ID token matches more than one ${noun}: ${choices.join(', ')}`, 300);
    throw new RegistryRequestError('invalid', message, `choose one with ${flag}`);
  }

  /**
   * Returns the writes that bind an ID token to a key. The holder of that key may present the token again, which lets a
   * pod restart or refresh its certificate before Kubernetes has replaced the token. Everyone else is refused.
   */
  async #planTokenUse(
    token: MatchedIdToken,
    rule: WorkloadRuleRecord,
    key: string,
    isOwnKey: (bound: string) => boolean,
  ): Promise<TransactionPlan> {
    const { caService, workloadRules } = this.#deps;
    const current = await workloadRules.read(rule.name);
    if (!isDeepStrictEqual(current.record, rule))
      throw new RegistryRequestError('unavailable', 'the workload rule has just changed', 'try again', {
        retryAfter: 1,
      });
    const used = await caService.store.read(`${USED_ID_TOKENS_PREFIX}${token.hash}`, (text) => text);
    if (used.record !== undefined && used.record !== key && !isOwnKey(used.record)) {
      const remedy = 'request a new token, or keep the identity directory between runs';
      throw new RegistryRequestError(
        'id-token-replayed',
        'the ID token has already been used by another client',
        remedy,
      );
    }
    const put = { type: 'putFor', key: used.key, value: key, ttlMs: token.unusableAtMs - Date.now() } as const;
    return { compares: [compareUnchanged(current), compareUnchanged(used)], steps: [put] };
  }

  async #issueLogin(
    user: string,
    { request, address }: Pick<WorkloadRequest, 'request' | 'address'>,
    lifetimeMs: number,
    details: WorkloadIssuance['details'],
    authorize: (key: string) => Promise<TransactionPlan>,
  ): Promise<UserLoginResult> {
    const { domain, caService, users, activePolicy, signer, userTtlMs } = this.#deps;
    const ttlMs = Math.min(lifetimeMs, userTtlMs);
    let issueTime: Promise<number> | undefined;
    const enrolled = await caService.enrolments.issueToWorkload({
      identity: `user/${user}`,
      request,
      address,
      ttlMs,
      chooseIssueTime: () => (issueTime ??= this.#loginTimes.reserve(user)),
      details,
      authorize: async (key) => {
        const read = await users.find(user);
        if (getServiceAccountId(read.record) === undefined || read.record?.disabled !== false) {
          const message = toPrintableAscii(`service account ${user} was removed or disabled`, 300);
          throw new RegistryRequestError('user-disabled', message, 'ask an administrator');
        }
        activePolicy.checkNotHeldBack(read.record);
        // The login's calls are checked against the mirror, which may not have a new account yet.
        await caService.store.mirror.reach(read.modRevision);
        return mergeTransactions(await authorize(key), { compares: [compareUnchanged(read)], steps: [] });
      },
    });
    const { issuedAtMs, notAfterMs } = enrolled.certificate;
    const tokenTtlMs = Math.min(notAfterMs - issuedAtMs, MAX_ACCESS_LIFETIME_MS);
    // Mark the token as `ssh-key`, because registries of every release refuse credential changes with such a token. A
    // workload therefore cannot give itself a password, passkey or SSH key that outlasts its login.
    const content = { user, domain, login: loginId(user, issuedAtMs), by: 'ssh-key' } as const;
    const token = new Secret(signer.accessToken(content, tokenTtlMs, issuedAtMs));
    return { user, enrolled, accessToken: { token, notAfterMs: issuedAtMs + tokenTtlMs } };
  }

  /**
   * Runs a login or join attempt. A refused attempt is audited and counts toward the rate limit of the client's
   * network.
   */
  async #guard<Result>(
    kind: 'user.login-refused' | 'identity.refused',
    address: string,
    attempt: () => Promise<Result>,
  ): Promise<Result> {
    const network = addressLimitKey(address);
    if (this.#failures.take(network, performance.now()).kind !== 'granted')
      throw new RegistryRequestError('too-many', 'too many failed attempts from your network', 'try again in 1 s', {
        retryAfter: 1,
      });
    try {
      const result = await attempt();
      this.#failures.refund(network);
      return result;
    } catch (error) {
      if (!(error instanceof RegistryRequestError)) throw error;
      const [actor, subject] = kind === 'identity.refused' ? [address, 'id-token'] : ['anonymous', 'anonymous'];
      const details = { address, code: error.code, cause: error.message };
      this.#deps.audit.record({ kind, actor, subject, outcome: 'denied', details });
      throw error;
    }
  }
}

function compareWithRecord(
  certificate: PresentedCertificate | undefined,
  { identity, revoked, issuedAtMs }: IdentityRecord,
  domain: string,
): CertificateStanding {
  const recordedAtMs = toCertificateTime(issuedAtMs);
  if (certificate === undefined || revoked !== undefined || certificate.issuedAtMs < recordedAtMs) return 'other';
  if (formatIdentityPath(certificate.identity, domain) !== identity) return 'other';
  return certificate.issuedAtMs === recordedAtMs ? 'recorded' : 'unrecorded';
}

/**
 * Throws unless a workload may take an agent's name. That is allowed if the name is free, if the name belongs to the
 * same subject (a replacement pod), or if the workload holds the agent's current key (an agent that first joined with a
 * join token).
 */
function checkAgentName(
  existing: IdentityRecord | undefined,
  rule: WorkloadRuleRecord,
  ownKeys: readonly (string | undefined)[],
): void {
  if (existing === undefined) return;
  if (existing.revoked !== undefined) {
    if (rule.createdAtMs > existing.revoked.atMs) return;
    const remedy = 'use another name, or remove the workload rule and add it again';
    throw new RegistryRequestError('revoked', `${existing.identity} was revoked by an administrator`, remedy);
  }
  // Generation 0 marks an agent that was found after a restore. Its owner is unknown, and may be this workload.
  if (existing.generation === 0 || existing.notAfterMs <= Date.now() || ownKeys.includes(existing.key)) return;
  throw new RegistryRequestError('name-taken', `${existing.identity} belongs to another machine`, 'use another name');
}

function auditDetails(token: MatchedIdToken, { name }: WorkloadRuleRecord): WorkloadIssuance['details'] {
  const { issuer, subject, hash: idToken, unusableAtMs: idTokenUntilMs } = token;
  return {
    by: 'id-token',
    rule: name,
    issuer,
    sub: subject.slice(0, 512),
    idToken,
    idTokenUntilMs: Math.ceil(idTokenUntilMs),
  };
}
