/**
 * Joins devices that present a fleet token. A join has two steps. Registration spends one use of the token and records
 * the device. Enrolment, which may follow an administrator's approval, assigns a name and issues the certificate.
 * Devices are identified by token and key, so a repeated request never spends a second use.
 */
import { createHash } from 'node:crypto';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { JoinOrigin } from '@xylem/operations/operation';
import { parseLabels } from '@xylem/policy/labels';
import {
  IDENTITIES_PREFIX,
  compareUnchanged,
  decodeIdentity,
  identityKey,
  isClonedDevice,
  joinTokenHash,
  startLineage,
} from '@xylem/pki';
import type { IdentityRecord, TransactionPlan } from '@xylem/pki';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import type { EnrolmentResult } from '../../certificates/identities/enrolments.ts';
import type { IdentityStore } from '../../certificates/identities/identities.ts';
import { planTokenLabels } from '../joining/token-labels.ts';
import { checkTokenSource } from '../joining/token-sources.ts';
import { expandSiteTemplate, listCandidateNames } from './names.ts';
import type { FleetNameChecker } from './names.ts';
import {
  decodeFleetDevice,
  decodeFleetToken,
  fleetDeviceKey,
  fleetOwnerKey,
  fleetTokenCreationKey,
  fleetTokenFingerprint,
  fleetTokenKey,
  formatDeviceIdentity,
} from './records.ts';
import type { FleetDeviceRecord, FleetName, FleetTokenRecord } from './records.ts';
import { mergeTransactions, planDeletion, planWrite, retryOnConflict } from '../../store/transaction.ts';

export interface FleetJoinRequest {
  readonly secret: string;
  /** The device's host name, which also becomes the name of its agent. */
  readonly name: string;
  /** The leaf cluster that the device is configured for, if any. */
  readonly leaf?: string | undefined;
  /** Hashes of the device's hardware IDs. Absent if the request came through `JOIN_PATH`. */
  readonly hardware?: readonly string[] | undefined;
  /** PKCS #10 PEM. */
  readonly request: string;
}

export type FleetJoinResult =
  | { readonly kind: 'pending'; readonly device: FleetDeviceRecord }
  | { readonly kind: 'joined'; readonly device: FleetDeviceRecord; readonly enrolment: EnrolmentResult };

export interface FleetJoinDeps {
  readonly caService: CaService;
  readonly identities: IdentityStore;
  readonly names: FleetNameChecker;
  readonly audit: AuditLog;
}

const ID_LENGTH = 12;
const MAX_QUEUED_REGISTRATIONS = 256;

export class FleetJoinService {
  readonly #deps: FleetJoinDeps;
  /** Registrations run one at a time, because concurrent updates of a token's use count would conflict. */
  #lastRegistration: Promise<unknown> = Promise.resolve();
  #queued = 0;

  constructor(deps: FleetJoinDeps) {
    this.#deps = deps;
  }

  /** Handles one request of a device. Rejects with a RegistryRequestError, a StoreDownError or an AuditError. */
  async join(request: FleetJoinRequest, origin: JoinOrigin): Promise<FleetJoinResult> {
    const hash = joinTokenHash(request.secret);
    try {
      return await this.#join(request, hash, origin);
    } catch (error) {
      if (error instanceof RegistryRequestError && error.code !== 'unavailable') {
        const [actor, subject] = [origin.client ?? origin.peer, fleetTokenFingerprint(hash)];
        this.#deps.audit.record({
          kind: 'identity.refused',
          actor,
          subject,
          outcome: 'denied',
          details: { code: error.code },
        });
      }
      throw error;
    }
  }

  async #join(request: FleetJoinRequest, hash: string, origin: JoinOrigin): Promise<FleetJoinResult> {
    const { store, enrolments } = this.#deps.caService;
    const token = requireValidToken((await store.read(fleetTokenKey(hash), decodeFleetToken)).record);
    const sources = token.sources.length > 0 && { sources: { ranges: token.sources, matchesRelay: false } };
    const refusal = checkTokenSource({ ...sources }, origin);
    if (refusal !== undefined) throw refusal;
    const key = await enrolments.fingerprintRequest(request.request);
    const id = createHash('sha256').update(`${hash} ${key}`).digest('hex').slice(0, ID_LENGTH);
    const address = origin.client ?? origin.peer;
    const device =
      (await store.read(fleetDeviceKey(id), decodeFleetDevice)).record ??
      (await this.#register(await this.#describeDevice(request, token, { id, key, address })));
    if (device.key !== key || device.token !== hash) throw tokenRefused();
    if (isClonedDevice(device, request.hardware ?? [])) {
      const remedy = 'delete next-key.pem from the identity directory, and from the disk image';
      throw new RegistryRequestError('replaced', 'another machine has already presented this key', remedy);
    }
    if (device.state === 'denied') throw deviceDenied();
    if (device.state === 'pending') return { kind: 'pending', device };
    if (device.state === 'approved' && device.replacementBy !== '') await this.#revokeReplacedAgents(device);
    const name = device.state === 'joined' || device.replacementBy !== '' ? device : await this.#chooseName(device);
    const enrolment = await enrolments.issueToWorkload({
      identity: formatDeviceIdentity(name),
      request: request.request,
      address,
      recordedKey: key,
      succession: { buildLineage: (issued) => startLineage(issued, token.unattendedReturn) },
      details: { token: fleetTokenFingerprint(hash), device: id, labels: token.labels.join(',') },
      authorize: (_key, existing) => this.#planEnrolment(id, name, token, existing),
    });
    return { kind: 'joined', device, enrolment };
  }

  /**
   * Builds the record of a new device. A request that could never succeed is rejected here, so that it does not consume
   * a use of the token.
   */
  async #describeDevice(
    { name: agent, leaf: configured, hardware }: FleetJoinRequest,
    token: FleetTokenRecord,
    known: Pick<FleetDeviceRecord, 'id' | 'key' | 'address'>,
  ): Promise<FleetDeviceRecord> {
    const { store } = this.#deps.caService;
    const { isShared, ephemeralMs } = token;
    if (token.uses >= token.maxUses) throw tokenRefused();
    if (configured !== undefined && !(isShared && configured === token.leaf)) {
      const remedy = 'remove the leaf key from the configuration, because the token determines the site';
      throw new RegistryRequestError('token-mismatch', 'the fleet token is not for the configured site', remedy);
    }
    const name = { leaf: expandSiteTemplate(token.leaf, agent, known.id), agent, isShared };
    // A client of `JOIN_PATH` rejects a certificate for any agent name but the one that it asked for.
    if (hardware === undefined && isShared && !(await this.#deps.names.isFree(name)))
      throw new RegistryRequestError('name-taken', `the name ${agent} is in use or was revoked`, 'choose another');
    const { record: ownerId } = await store.read(fleetOwnerKey(name), String);
    const owner = ownerId === undefined ? undefined : await store.read(fleetDeviceKey(ownerId), decodeFleetDevice);
    const isReflashed = ephemeralMs === 0 && owner?.record?.hardware.some((id) => hardware?.includes(id)) === true;
    return {
      ...known,
      ...name,
      token: token.hash,
      state: token.requiresApproval || isReflashed ? 'pending' : 'approved',
      hardware: [...(hardware ?? [])],
      requestedAtMs: Date.now(),
      ephemeralMs,
      isReflashed,
      replacementBy: '',
    };
  }

  async #register(device: FleetDeviceRecord): Promise<FleetDeviceRecord> {
    if (this.#queued >= MAX_QUEUED_REGISTRATIONS) throw retryLater('too many devices are joining');
    this.#queued += 1;
    const registration = this.#lastRegistration.then(() => this.#spendUse(device));
    this.#lastRegistration = registration.catch(() => undefined).finally(() => (this.#queued -= 1));
    return registration;
  }

  /** Counts the use and stores the device in one transaction, so that replicas together never exceed the limit. */
  #spendUse(device: FleetDeviceRecord): Promise<FleetDeviceRecord> {
    const { caService, audit } = this.#deps;
    const { store } = caService;
    return retryOnConflict(async () => {
      // Read the token before the device. Otherwise, a concurrent registration of this device at another replica could
      // make the token appear used up.
      const tokenRead = await store.read(fleetTokenKey(device.token), decodeFleetToken);
      const deviceRead = await store.read(fleetDeviceKey(device.id), decodeFleetDevice);
      if (deviceRead.record !== undefined) return deviceRead.record;
      const token = requireValidToken(tokenRead.record);
      if (token.uses >= token.maxUses) throw tokenRefused();
      const spend = planWrite(tokenRead, { ...token, uses: token.uses + 1 });
      if (!(await store.commit(mergeTransactions(spend, planWrite(deviceRead, device))))) return undefined;
      const { id, address, leaf, agent, isReflashed } = device;
      const details = { token: fleetTokenFingerprint(token.hash), leaf, agent, isReflashed };
      if (device.state === 'pending')
        audit.record({ kind: 'device.requested', actor: address, subject: id, outcome: 'done', details });
      return device;
    });
  }

  async #chooseName(device: FleetDeviceRecord): Promise<FleetName> {
    for (const name of listCandidateNames(device)) if (await this.#deps.names.isFree(name)) return name;
    throw new RegistryRequestError('name-taken', 'no site name is free for this device', 'change its host name');
  }

  /** Revokes the agents whose name an administrator has reassigned to this device. */
  async #revokeReplacedAgents(device: FleetDeviceRecord): Promise<void> {
    const { caService, identities } = this.#deps;
    for (const { record } of await caService.store.list(`${IDENTITIES_PREFIX}leaf/${device.leaf}/`, decodeIdentity)) {
      if (record === undefined || record.revoked !== undefined || record.key === device.key) continue;
      if (device.isShared && record.identity !== formatDeviceIdentity(device)) continue;
      await identities.revoke(record.identity, `replaced by device ${device.id}`, device.replacementBy);
    }
  }

  /** Returns the conditions and writes that are committed together with the device's identity. */
  async #planEnrolment(
    id: string,
    name: FleetName,
    token: FleetTokenRecord,
    existing: IdentityRecord | undefined,
  ): Promise<TransactionPlan> {
    const { store } = this.#deps.caService;
    const [read, owner] = await Promise.all([
      store.read(fleetDeviceKey(id), decodeFleetDevice),
      store.read(fleetOwnerKey(name), String),
    ]);
    const device = read.record;
    if (device?.state === 'joined') {
      if (formatDeviceIdentity(device) !== formatDeviceIdentity(name)) throw retryLater('the device joined meanwhile');
      // A device may retry after a lost response, unless its identity has since been renewed, replaced or revoked.
      // Reread the identity, because an earlier request of this device may have been committed after `existing` was
      // read.
      const { record: identity } = await store.read(identityKey(formatDeviceIdentity(name)), decodeIdentity);
      if (identity?.key !== device.key || identity.revoked !== undefined) throw tokenRefused();
      return { compares: [compareUnchanged(read)], steps: [] };
    }
    if (device?.state !== 'approved') throw deviceDenied();
    const isTaken =
      device.replacementBy === ''
        ? owner.record !== undefined || existing !== undefined
        : existing !== undefined && existing.revoked === undefined;
    if (isTaken) throw retryLater('another device took the name first');
    const { record: createdAtMs = 0 } = await store.read(fleetTokenCreationKey(token.hash), Number);
    return mergeTransactions(
      planDeletion(...(owner.record === undefined ? [] : [fleetDeviceKey(owner.record)])),
      planWrite(read, { ...device, leaf: name.leaf, agent: name.agent, state: 'joined' as const }),
      planWrite(owner, id),
      await planTokenLabels(store, name.leaf, parseLabels(token.labels), createdAtMs),
    );
  }
}

function requireValidToken(token: FleetTokenRecord | undefined): FleetTokenRecord {
  if (token === undefined || token.expiresAtMs <= Date.now()) throw tokenRefused();
  return token;
}

/** Returns the same error for every unusable token, so that guessing reveals nothing. */
function tokenRefused(): RegistryRequestError {
  const detail = 'the fleet token is unknown, expired or has no uses left';
  return new RegistryRequestError('token-refused', detail, 'create a new token: xylem tokens add --uses <count>');
}

function deviceDenied(): RegistryRequestError {
  const remedy = 'an administrator can still approve it: xylem machines approve';
  return new RegistryRequestError('denied', 'an administrator denied this device', remedy);
}

function retryLater(detail: string): RegistryRequestError {
  return new RegistryRequestError('unavailable', detail, 'try again');
}
