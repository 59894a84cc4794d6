import { RegistryRequestError } from '@xylem/operations/errors';
import * as z from 'zod';
import type { AuditLog } from '@xylem/audit';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import { formatTarget } from '@xylem/base';
import { listUpstreams } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';

export const PINS_PREFIX = `${AUTHORITY_PREFIX}app-pins/`;
const FINGERPRINT = /^sha256:[0-9a-f]{64}$/;

const pinRecord = z.object({
  host: z.string(),
  /** The app's upstream, such as `pve.berlin:8006`. */
  target: z.string(),
  fingerprint: z.string().regex(FINGERPRINT),
  /** The policy version that was active when the certificate was first seen. */
  policyVersion: z.int().nonnegative(),
});
type PinRecord = z.output<typeof pinRecord>;

export const decodePin = jsonDecoder(pinRecord);

export interface AppPinStoreDeps {
  readonly store: RegistryStore;
  readonly activePolicy: ActivePolicy;
  readonly audit: AuditLog;
}

/**
 * Stores the certificates that HTTPS apps presented on first use, so that all root proxies trust the same certificate
 * for an app. A pin is deleted when the policy removes the app, changes the app's upstream, or gives the app a `ca` or
 * `pin`.
 */
export class AppPinStore {
  readonly #deps: AppPinStoreDeps;
  readonly #pins: Collection<PinRecord>;

  constructor(deps: AppPinStoreDeps) {
    this.#deps = deps;
    this.#pins = new Collection(deps.store, PINS_PREFIX, decodePin);
    // A failed deletion is tried again after the next change.
    deps.activePolicy.onChange(() => void this.#deleteObsolete().catch(() => undefined));
  }

  /** Returns the pins for root proxies. */
  list(): wire.AppPin[] {
    return this.#pins.mirrored.map(({ host, target, fingerprint }) => ({ host, target, fingerprint }));
  }

  /**
   * Stores a certificate fingerprint unless the app already has one, and resolves with the app's trusted fingerprint.
   * Rejects with a RegistryRequestError, a RecordError or a StoreDownError.
   */
  async pin({ host, target, fingerprint }: wire.AppPin, proxy: string): Promise<string> {
    const { audit, activePolicy } = this.#deps;
    if (!FINGERPRINT.test(fingerprint)) throw new RegistryRequestError('invalid', 'invalid certificate fingerprint');
    if (!this.#trustsOnFirstUse(host, target))
      throw new RegistryRequestError('invalid', 'the active policy does not enable trust on first use for this app');
    const record = { host, target, fingerprint, policyVersion: activePolicy.rules.version };
    const entry = {
      kind: 'app.pinned',
      actor: `proxy/${proxy}`,
      subject: host,
      details: { target, fingerprint },
    } as const;
    return this.#pins.update(
      `${host}/${target}`,
      (known) => (known ? { result: known.fingerprint } : { result: fingerprint, record, entry }),
      audit,
    );
  }

  #trustsOnFirstUse(host: string, target: string): boolean {
    const app = this.#deps.activePolicy.rules.policy.apps?.get(host);
    const upstreams = app === undefined ? [] : listUpstreams(app);
    return upstreams.some((each) => each.options?.trust?.kind === 'first-use' && formatTarget(each) === target);
  }

  #isObsolete({ host, target, policyVersion }: PinRecord): boolean {
    const { version, policy } = this.#deps.activePolicy.rules;
    // Require a newer policy version with at least one rule, so that a replica that lags or cannot read the policy
    // never deletes pins.
    return version > policyVersion && policy.rules.length > 0 && !this.#trustsOnFirstUse(host, target);
  }

  async #deleteObsolete(): Promise<void> {
    for (const { host, target } of this.#pins.mirrored.filter((record) => this.#isObsolete(record))) {
      const read = await this.#pins.find(`${host}/${target}`);
      if (read !== undefined && this.#isObsolete(read.record)) await this.#pins.replace(read, undefined);
    }
  }
}
