/** The client for fleet tokens, with which many devices join. See docs/operate/fleet-tokens.md. */
import { createHash, randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { backoffMs, equalJitterMs } from '@xylem/base';
import { readHardwareIds } from '@xylem/platform';
import type { HardwareIds } from '@xylem/platform';
import * as z from 'zod';
import {
  createCsr,
  isClonedDevice,
  readDeviceFile,
  writeDeviceFile,
  deleteInactiveKeys,
  getOrCreateNextKey,
  prepareIdentityDirectory,
  Secret,
} from '@xylem/pki';
import type { EnrolmentAddress, StoredIdentity, JoinToken } from '@xylem/pki';
import { connectVerified, fetchRoot } from './enrolment-connection.ts';
import { EnrolmentError } from './enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS, sendEnrolmentRequest } from './enrolment-exchange.ts';
import { storeIssuedCertificate, tryEachAddress, verifyIssuedCertificate } from './enrolment.ts';

export const FLEET_JOIN_PATH = '/v1/fleet-join';
export const MAX_HARDWARE_IDS = 16;

/** A fleet token's secret is as long as any other join token's. It has a fixed prefix and 222 random bits. */
const FLEET_SECRET = /^fleet-[\w-]{37}$/;
/** The delay between attempts. It is long enough for thousands of waiting devices to share one registry. */
const RETRY = { minMs: 1_000, growth: 1.5, maxMs: 30_000 } as const;

const joinedResponse = ENROLMENT_RESPONSE_SCHEMAS.granted.extend({ isEphemeral: z.boolean() });

export interface FleetJoinOptions {
  /** The identity directory, created if missing. An existing identity is replaced only if the join succeeds. */
  readonly directory: string;
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  readonly token: JoinToken;
  /** The host name. The registry derives the names of the leaf cluster and the agent from it. */
  readonly name: string;
  /** The shared leaf cluster that the token must be for, if the configuration names one. */
  readonly leaf?: string | undefined;
  /** Hashes of the machine's most reliable hardware IDs (`primary` of `readHardwareHashes`). */
  readonly hardware: readonly string[];
  /** The secondary hardware hashes. They are stored in the device file but not sent to the registry. */
  readonly secondaryHardware?: readonly string[];
  /** Called before each retry, also while approval is pending. It may throw to end the attempts. */
  readonly onRetry: (error: EnrolmentError) => void;
}

export function generateFleetSecret(): Secret<string> {
  return new Secret(`fleet-${randomBytes(32).toString('base64url').slice(0, 37)}`);
}

export function isFleetSecret(secret: string): boolean {
  return FLEET_SECRET.test(secret);
}

/** Returns hashes of this machine's hardware IDs. The lists are empty if it has none. */
export function readHardwareHashes(sysfs?: string): HardwareIds {
  const hash = (id: string): string =>
    createHash('sha256').update(`xylem hardware ${id}`).digest('base64url').slice(0, 22);
  const { primary, secondary } = readHardwareIds(sysfs);
  return { primary: primary.slice(0, MAX_HARDWARE_IDS).map(hash), secondary: secondary.map(hash) };
}

/**
 * Exchanges a fleet token for an identity, and retries until the registry admits or refuses the device. Rejects with a
 * final EnrolmentError, or with a KeyFileError if the directory is unusable.
 */
export async function joinFleet(options: FleetJoinOptions): Promise<StoredIdentity> {
  const { directory, addresses, domain, token, name, leaf, hardware, secondaryHardware = [], onRetry } = options;
  prepareIdentityDirectory(directory);
  const cloneKeyDirectory = prepareCloneKeyDirectory(options);
  const csr = createCsr(await getOrCreateNextKey(cloneKeyDirectory ?? directory));
  const body = { secret: token.secret.reveal(), role: 'agent', name, leaf, hardware, request: csr.request };
  // The root is remembered between attempts, because fetching it costs the registry a second handshake.
  let ca: string | undefined;
  const send = async (address: EnrolmentAddress): Promise<z.output<typeof joinedResponse>> => {
    ca ??= await fetchRoot(address, domain, { pins: token.pins, by: 'token' });
    const socket = await connectVerified(address, domain, ca).catch((error: unknown) => {
      const reason = error instanceof EnrolmentError ? error.reason : undefined;
      if (reason === 'untrusted-ca' || reason === 'bad-certificate') ca = undefined;
      throw error;
    });
    return sendEnrolmentRequest(socket, FLEET_JOIN_PATH, `enrol.${domain}`, body, joinedResponse);
  };
  for (let failures = 0; ; failures += 1) {
    const outcome = await tryEachAddress(addresses, send).catch((error: unknown) => {
      if (error instanceof EnrolmentError && !error.final) return error;
      throw error;
    });
    if (!(outcome instanceof EnrolmentError)) {
      if (verifyIssuedCertificate(outcome, csr, domain).kind !== 'agent')
        throw new EnrolmentError(`the registry issued a certificate for ${outcome.identity}`, { stage: 'http' });
      const device = {
        identity: outcome.identity,
        hardware: [...hardware, ...secondaryHardware],
        isEphemeral: outcome.isEphemeral,
      };
      // On a cloned machine, replace the device file last: the old file is what stops the clone from using the original
      // machine's identity.
      if (cloneKeyDirectory === undefined) writeDeviceFile(directory, device);
      const stored = storeIssuedCertificate(directory, addresses, outcome, csr);
      if (cloneKeyDirectory === undefined) return stored;
      writeDeviceFile(directory, device);
      deleteInactiveKeys(directory);
      rmSync(cloneKeyDirectory, { recursive: true, force: true });
      return stored;
    }
    onRetry(outcome);
    await sleep(equalJitterMs(backoffMs(failures, RETRY), Math.random()));
  }
}

/**
 * If this machine appears to be a clone, creates a separate directory for its pending key, because the usual pending
 * key may have been copied from the original machine. Otherwise returns undefined. The directory's name is derived from
 * the hardware IDs, so that a restarted clone resumes its own request and no two clones share a key.
 */
function prepareCloneKeyDirectory({ directory, hardware, secondaryHardware }: FleetJoinOptions): string | undefined {
  const device = readDeviceFile(directory);
  if (device === undefined || !isClonedDevice(device, hardware, secondaryHardware)) return undefined;
  const digest = createHash('sha256').update(hardware.toSorted().join()).digest('hex');
  const path = join(directory, `clone-${digest.slice(0, 16)}`);
  prepareIdentityDirectory(path);
  return path;
}
