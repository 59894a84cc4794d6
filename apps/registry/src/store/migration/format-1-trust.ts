import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { OperatingError } from '@xylem/service';
import { decodeTrust } from '@xylem/pki';
import type { TrustRecord, TrustRoot } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

const format1Root = z.object({
  fingerprint: z.string().regex(/^[0-9a-f]{64}$/),
  pem: z.string(),
  notAfterMs: z.int(),
  state: z.enum(['next', 'active', 'previous']),
});

const format1Trust = z.object({
  phase: z.enum(['steady', 'prepared', 'trusted', 'signing']),
  generation: z.int(),
  roots: z.array(format1Root).refine((roots) => roots.filter(({ state }) => state === 'active').length === 1),
});

/** The CA record of 0.1. It has no private keys: those are files on the registry that created the CA. */
export type Format1Trust = z.output<typeof format1Trust>;

/** Returns undefined for a record of another format. */
export function decodeFormat1Trust(text: string): Format1Trust | undefined {
  return decodeTrust(text) === undefined ? jsonDecoder(format1Trust)(text) : undefined;
}

/**
 * Converts the CA record, adding the private keys from `<authorityDir>/roots`. Throws an OperatingError if a key is
 * missing or belongs to another root.
 */
export function convertTrust({ phase, generation, roots }: Format1Trust, authorityDir: string): TrustRecord {
  // A prepared root is not yet trusted and has signed nothing, so the rotation can start over.
  const needed = phase === 'prepared' ? roots.filter(({ state }) => state === 'active') : roots;
  return {
    phase: phase === 'prepared' ? 'steady' : phase,
    generation,
    roots: needed.map((root): TrustRoot => ({ ...root, key: readRootKey(root, authorityDir) })),
  };
}

function readRootKey({ fingerprint, pem }: Format1Trust['roots'][number], authorityDir: string): string {
  const path = join(authorityDir, 'roots', `${fingerprint}.key`);
  try {
    const key = createPrivateKey(readFileSync(path));
    if (!new X509Certificate(pem).checkPrivateKey(key)) throw new Error('it does not match the root certificate');
    return key.export({ type: 'pkcs8', format: 'pem' }).toString();
  } catch (error) {
    throw new OperatingError(
      `cannot migrate the store from format 1: the CA key ${path} is unusable (${errorMessage(error)}); the store was not changed; ` +
        'first upgrade the registry that has this file, or copy the file here, or set authority.dir',
      { cause: error },
    );
  }
}
