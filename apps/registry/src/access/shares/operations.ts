/** Starts, renews, lists and ends shares. `RunningShares` decides which of the stored ones are served. */
import { quoteAscii } from '@xylem/base';
import { RegistryRequestError, invalidError, notFoundError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { authenticateConnection } from '@xylem/operations/proofs';
import type { SignedLogin } from '@xylem/operations/proofs';
import { CsrError, rootRevocationName } from '@xylem/pki';
import { SHARE_NODE, decodeShares, evaluatePolicy } from '@xylem/policy';
import { UserService, selectPage } from '@xylem/wire/admin';
import type { user as wire } from '@xylem/wire/admin';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { Collection } from '../../store/collection.ts';
import { LAPSED, SHARES_PREFIX, decodeShareRecord } from '../../store/records/share-record.ts';
import type { ShareRecord } from '../../store/records/share-record.ts';
import { rolledBackError } from '../../store/rollback-hold.ts';
import { commitAudited, planWrite, retryOnConflict } from '../../store/transaction.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { formatAppUrl } from '../policy/host-names.ts';
import type { AccessServices } from '../services.ts';
import { hashRunId, readShareRequest } from './share-request.ts';
import type { WantedShare } from './share-request.ts';

type Context = Call & AccessServices;

const LEASE_MS = 90_000;
/** How long a run that was ended from elsewhere is remembered, because its machine may be asleep. */
const ENDED_MS = 7 * 86_400_000;
const MAX_SHARES_PER_USER = 10;
const MAX_ENDED_PER_USER = 100;
const REPLACED = 'was replaced by a later run with the same name';

export const SHARE_OPERATIONS: readonly Operation<AccessServices>[] = [
  operation(UserService.startShare, {
    route: 'POST /v1/shares',
    caller: 'user',
    // A root proxy must not turn an access token into a certificate.
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    creates: true,
    // A first call may replace an earlier run. The wait also makes sure that the address works once it is returned.
    mayRemoveAccess: ({ isRepeat }) => !isRepeat,
    rateLimit: { perSecond: 5, burst: 100 },
    handle: startShare,
  }),
  operation(UserService.listShares, {
    route: 'GET /v1/shares',
    caller: 'user',
    acceptsLocalAdmin: true,
    viaRootProxy: 'any-login',
    handle: (request, { activePolicy, shares, callerName, root }) => {
      const mayAudit = activePolicy.mayAudit(callerName);
      const visible = shares.records.filter(({ user }) => mayAudit || user === callerName);
      const { records, nextPageToken } = selectPage(visible, ({ user, host }) => `${user}/${host}`, request);
      return { shares: records.map((record) => toWire(record, root)), nextPageToken };
    },
  }),
  operation(UserService.endShare, {
    route: 'DELETE /v1/shares/{host}',
    caller: 'user',
    acceptsLocalAdmin: true,
    viaRootProxy: 'any-login',
    mayRemoveAccess: true,
    handle: endShare,
  }),
];

async function startShare(request: wire.StartShareRequest, context: Context): Promise<wire.StartShareResponse> {
  const { activePolicy, directory, shares, root } = context;
  await activePolicy.catchUp();
  const login = authenticateConnection(context);
  const { user } = login;
  if (activePolicy.isHeld) throw rolledBackError();
  if (shares.hasLapsedSignOn(user)) {
    const options = { reason: 'share-not-allowed' };
    throw new RegistryRequestError('denied', 'your single sign-on has lapsed', 'run: xylem login --oidc', options);
  }
  const owner = { user, id: directory.get(user).state?.id ?? '', groups: activePolicy.getUserGroups(user) };
  const wanted = readShareRequest(request, owner, activePolicy.rules.policy);
  const { leaf, node } = wanted.target;
  const credentials = await issueCertificate(leaf, request.request, login, context);
  const record = await retryOnConflict(() => storeShare(wanted, request.isRepeat, login, context));
  await shares.waitFor(leaf, true);
  const warnings = request.isRepeat ? [] : listWarnings(record, context);
  return { share: toWire(record, root), leaf, agent: SHARE_NODE, node, ...credentials, leaseMs: LEASE_MS, warnings };
}

async function issueCertificate(
  leaf: string,
  request: string,
  { user, issuedAtMs, notAfterMs, root }: SignedLogin,
  { caService: { keyring } }: Context,
): Promise<Pick<wire.StartShareResponse, 'certificate' | 'trust'>> {
  if (request === '') return { certificate: '', trust: '' };
  // The issuer rounds an expiry up to a whole second, and the certificate must not outlast the login.
  const ttlMs = Math.max(1, notAfterMs - Date.now() - 999);
  const issued = await keyring.issuer
    .sign({ kind: 'share', user, leaf, agent: SHARE_NODE }, request, ttlMs, issuedAtMs)
    .catch((error: unknown) => {
      throw error instanceof CsrError ? new RegistryRequestError('invalid', error.message) : error;
    });
  // Otherwise, distrusting the login's root CA would leave the share's certificate valid.
  if (root !== rootRevocationName(issued.root))
    throw new RegistryRequestError('denied', 'your login is from before the CA was rotated', 'run: xylem login');
  return { certificate: issued.cert, trust: issued.ca };
}

/** Creates or renews the record. Resolves with undefined on a write conflict, and after ending an earlier run. */
async function storeShare(
  wanted: WantedShare,
  isRepeat: boolean,
  { issuedAtMs: loginAtMs, notAfterMs }: SignedLogin,
  context: Context,
): Promise<ShareRecord | undefined> {
  const [records, { user, host }, nowMs] = [openRecords(context), wanted, Date.now()];
  const read = await records.read(`${user}/${host}`);
  const stored = read.record?.ended === LAPSED ? undefined : read.record;
  const own = stored?.run === wanted.run ? stored : undefined;
  if (stored !== undefined && (own !== undefined || isRepeat)) assertStillRunning(stored, wanted, context);
  if (own === undefined) await assertRoomFor(wanted, context);
  if (own === undefined && stored !== undefined && stored.ended === undefined) {
    const replaced = toAuditEntry('share.ended', stored, context, { cause: REPLACED });
    await commitAudited(context, planWrite(read, { ...stored, ended: REPLACED }), replaced);
    return undefined;
  }
  const record = { ...wanted, startedAtMs: own?.startedAtMs ?? nowMs, renewedAtMs: nowMs, loginAtMs };
  const plan = planWrite(read, record, Math.min(LEASE_MS, notAfterMs - nowMs));
  const entry = own
    ? undefined
    : toAuditEntry('share.started', record, context, { ...(isRepeat && { resumed: true }) });
  if (!(await commitAudited(context, plan, entry))) return undefined;
  // Concurrent requests may all have passed the first check.
  if (own === undefined)
    await assertRoomFor(wanted, context).catch(async (error: unknown) => {
      await records.delete(`${user}/${host}`);
      if (entry !== undefined) context.audit.record({ ...entry, outcome: 'failed' });
      throw error;
    });
  return record;
}

function assertStillRunning(stored: ShareRecord, wanted: WantedShare, { shares }: Context): void {
  const ended = (cause: string): RegistryRequestError =>
    new RegistryRequestError('denied', `the share ${stored.host} ${cause}`, '', { reason: 'share-ended' });
  if (stored.run !== wanted.run) throw ended(REPLACED);
  const ending = stored.ended ?? shares.findEnding(stored);
  if (ending !== undefined) throw ended(ending);
  if (stored.target.leaf !== wanted.target.leaf)
    throw invalidError('a running share cannot be changed', 'start it again with another runId');
}

async function assertRoomFor({ user, host }: WantedShare, context: Context): Promise<void> {
  if ((context.shares.findByHost(host)?.user ?? user) !== user) {
    const options = { reason: 'share-name-taken' };
    throw new RegistryRequestError('exists', `${host} is shared by another user`, 'choose another name', options);
  }
  const records = openRecords(context);
  const others = (await records.list(`${user}/`)).filter((each) => each.host !== host);
  // Each name can leave an ended record for a week, and the user chooses the names.
  const ended = others.filter((each) => each.ended).sort((a, b) => b.renewedAtMs - a.renewedAtMs);
  for (const { host: old } of ended.slice(MAX_ENDED_PER_USER)) {
    const read = await records.read(`${user}/${old}`);
    if (read.record?.ended !== undefined) await records.replace(read, undefined);
  }
  if (others.length - ended.length < MAX_SHARES_PER_USER) return;
  const message = `you already have ${MAX_SHARES_PER_USER} shares, which is the limit`;
  throw new RegistryRequestError('denied', message, 'end one of them first', { reason: 'share-limit' });
}

async function endShare(
  { host: written, runId }: wire.EndShareRequest,
  context: Context,
): Promise<wire.EndShareResponse> {
  const { activePolicy, shares, callerName } = context;
  const host = written.toLowerCase();
  await activePolicy.catchUp();
  shares.flush();
  const isAdmin = callerName.startsWith(ADMIN_PREFIX) || activePolicy.isAdmin(callerName);
  const owner = (isAdmin ? shares.findByHost(host)?.user : undefined) ?? callerName;
  await retryOnConflict(async () => {
    const read = await openRecords(context).read(`${owner}/${host}`);
    const record = read.record?.ended === undefined ? read.record : undefined;
    if (runId !== '' && record?.run !== hashRunId(runId)) return true;
    if (record === undefined)
      throw notFoundError('invalid', `no share that you may end is running at ${quoteAscii(host)}`);
    const plan = planWrite(
      read,
      { ...record, ended: `was ended by ${callerName}` },
      runId === '' ? ENDED_MS : LEASE_MS,
    );
    if (!(await commitAudited(context, plan, toAuditEntry('share.ended', record, context)))) return undefined;
    await shares.waitFor(record.target.leaf, false);
    return true;
  });
  return {};
}

function listWarnings(record: ShareRecord, { activePolicy, supplied }: Context): string[] {
  const { user, host, target } = record;
  const policy = { ...activePolicy.rules.policy, shares: decodeShares([record]) };
  const query = { ...target, user, groups: activePolicy.getUserGroups(user), app: host, nowMs: Date.now() };
  const { allowed, rule, recordedBy, sealedBy } = evaluatePolicy(policy, query);
  const blocking = allowed ? (recordedBy ?? sealedBy) : rule;
  const isCovered = supplied.displacesAcme || supplied.selectCovered([host]).length > 0;
  return [
    ...(blocking ? [`rule ${blocking} of the policy blocks this share for you, for its key and for the public`] : []),
    ...(isCovered
      ? []
      : [`the server has no trusted certificate for ${host}, so browsers warn and programs may refuse`]),
  ];
}

function toAuditEntry(
  kind: 'share.started' | 'share.ended',
  { host, user, target, audience, keyHash, isPublic }: ShareRecord,
  { actor, address }: Context,
  more: ChangeEntry['details'] = {},
): ChangeEntry {
  const access = { audience: audience.join(','), key: keyHash !== undefined, public: isPublic };
  return { kind, actor, subject: host, details: { address, user, port: target.port, ...access, ...more } };
}

function toWire(
  { host, user, target, audience, keyHash, isPublic, startedAtMs }: ShareRecord,
  root: string,
): wire.Share {
  const url = formatAppUrl(host, root);
  return { host, url, user, port: target.port, audience, hasKey: keyHash !== undefined, isPublic, startedAtMs };
}

function openRecords({ store }: Context): Collection<ShareRecord> {
  return new Collection(store, SHARES_PREFIX, decodeShareRecord);
}
