import { createPrivateKey } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import {
  deriveP256Key,
  derivePublicKey,
  beginRenewal,
  installRenewal,
  keyFingerprint,
  readIdentityDirectory,
  Secret,
} from '@xylem/pki';
import { assertSameIdentity, formatNewestKeyReason, requestRenewal } from '../joining/enrolment.ts';
import type { RenewalTransport } from '../joining/enrolment.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import type { EnrolmentAddress, IdentityMetadata, StoredIdentity } from '@xylem/pki';

/** A renewed identity that exists only in memory. */
interface UnsavedIdentity {
  readonly current: StoredIdentity;
  /** The last version that the directory holds. */
  readonly onDisk: StoredIdentity;
  /** The key for the next renewal. */
  readonly spareKey: Secret<string>;
  readonly cause: string;
  /**
   * Whether a renewal request was sent but no response arrived. The registry may already have replaced the key, so only
   * the same request may be retried.
   */
  readonly isAwaitingAnswer: boolean;
}

const UNWRITABLE = new Set<unknown>(['ENOSPC', 'EDQUOT', 'EROFS', 'EIO', 'EACCES', 'EPERM']);

/**
 * Renews the identity in a directory. While the directory is not writable, the renewed identity is kept in memory.
 *
 * A registry accepts only a renewal from the newest key, or a retry of the last renewal. After a restart, the process
 * must still be able to renew using only what is on disk. In-memory renewals therefore alternate between two keys:
 * - the key on disk, and
 * - a second key that a restarted process can also find: `next-key.pem` if it exists, or otherwise a fallback key
 *   derived from the key on disk.
 *
 * Once the identity is saved, renewals use new random keys again.
 */
export class Renewer {
  readonly #directory: string;
  readonly #requestCertificate: RenewFunction | undefined;
  #unsaved: UnsavedIdentity | undefined;
  /**
   * Whether the registry may have issued a certificate for the fallback key, perhaps to an earlier process, that was
   * never saved to disk.
   */
  #mayHaveUsedFallback = true;

  /** @param requestCertificate Obtains a certificate by other means than renewal, such as with an ID token. */
  constructor(directory: string, requestCertificate?: RenewFunction) {
    this.#directory = directory;
    this.#requestCertificate = requestCertificate;
  }

  get unsaved(): Pick<UnsavedIdentity, 'current' | 'onDisk' | 'cause'> | undefined {
    return this.#unsaved;
  }

  /** Renews the identity. Rejects like `renewIdentity`, except that an unwritable directory is not an error. */
  async renew(
    addresses: readonly EnrolmentAddress[],
    expected?: Pick<IdentityMetadata, 'identity' | 'domain'>,
    transport?: RenewalTransport,
  ): Promise<StoredIdentity> {
    const send: RenewFunction =
      this.#requestCertificate ?? ((stored, key) => requestRenewal(stored, key, addresses, transport));
    const renewed =
      this.#unsaved === undefined ? await this.#fromDisk(send, expected) : await this.#fromMemory(send, this.#unsaved);
    this.#unsaved = renewed;
    this.save();
    return renewed.current;
  }

  /** Tries to write an unsaved identity, or discards it if a join has superseded it. Returns whether it was written. */
  save(): boolean {
    const unsaved = this.#unsaved;
    if (unsaved === undefined || unsaved.isAwaitingAnswer) return false;
    try {
      const isSaved = installRenewal(this.#directory, unsaved.onDisk, unsaved.current);
      this.#unsaved = undefined;
      return isSaved;
    } catch (error) {
      this.#unsaved = { ...unsaved, cause: errorMessage(error) };
      return false;
    }
  }

  /** Discards the unsaved identity, because another one was installed in the directory. */
  discard(): void {
    this.#unsaved = undefined;
  }

  async #fromMemory(renew: RenewFunction, unsaved: UnsavedIdentity): Promise<UnsavedIdentity> {
    this.#unsaved = { ...unsaved, isAwaitingAnswer: true };
    const current = await renew(unsaved.current, unsaved.spareKey);
    return { ...unsaved, current, spareKey: new Secret(unsaved.current.material.key), isAwaitingAnswer: false };
  }

  async #fromDisk(
    renew: RenewFunction,
    expected: Pick<IdentityMetadata, 'identity' | 'domain'> | undefined,
  ): Promise<UnsavedIdentity> {
    const { stored, key } = await beginRenewal(this.#directory).catch((error: unknown) => {
      if (!isUnwritable(error)) throw error;
      const onDisk = readIdentityDirectory(this.#directory);
      return { stored: onDisk, key: fallbackKey(onDisk) };
    });
    assertSameIdentity(this.#directory, stored.facts, expected ?? stored.facts);
    const fallback = fallbackKey(stored);
    const isFallback = derivePublicKey(key).equals(derivePublicKey(fallback));
    this.#mayHaveUsedFallback ||= isFallback;
    const current = await renew(stored, key).catch((error: unknown) => {
      // Retry with the fallback key: an earlier renewal may have used it while the disk was unwritable, leaving no
      // record.
      if (isFallback || !this.#mayHaveUsedFallback || !mayBeNewest(fallback, error)) throw error;
      return renew(stored, fallback);
    });
    this.#mayHaveUsedFallback = false;
    return { current, onDisk: stored, spareKey: new Secret(stored.material.key), cause: '', isAwaitingAnswer: false };
  }
}

type RenewFunction = (stored: StoredIdentity, key: Secret<string>) => Promise<StoredIdentity>;

/** Whether a refusal suggests that the registry has `key` on record. A refusal as `replaced` names no key. */
function mayBeNewest(key: Secret<string>, error: unknown): boolean {
  if (!(error instanceof EnrolmentError)) return false;
  const { code, body } = error;
  const reason = typeof body === 'object' && body !== null && 'reason' in body && body.reason;
  return code === 'replaced' || reason === formatNewestKeyReason(keyFingerprint(derivePublicKey(key)));
}

function fallbackKey({ material }: StoredIdentity): Secret<string> {
  const { d = '' } = createPrivateKey(material.key).export({ format: 'jwk' });
  const key = deriveP256Key(Buffer.from(d, 'base64url'), 'xylem-renewal-without-disk');
  return new Secret(key.export({ type: 'pkcs8', format: 'pem' }).toString());
}

function isUnwritable(error: unknown): boolean {
  return error instanceof Error && (('code' in error && UNWRITABLE.has(error.code)) || isUnwritable(error.cause));
}
