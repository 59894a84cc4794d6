/** The registry's part of session recording. */
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { UserService } from '@xylem/wire/admin';
import type { recording } from '@xylem/wire/recording';
import { RegistryService } from '@xylem/wire/registry';

const PROXY_PREFIX = 'proxy/';

interface RecordingServices {
  readonly rotation: { listEveryRoot(): Promise<Record<'trusted' | 'compromised', readonly { pem: string }[]>> };
  readonly store: {
    list(prefix: string, decode: typeof decodeIdentity): Promise<readonly { record: IdentityRecord | undefined }[]>;
  };
}

export const RECORDING_OPERATIONS: readonly Operation<RecordingServices>[] = [
  operation(UserService.getRecordingTrust, {
    caller: 'user',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: (_request, services) => readRecordingTrust(services),
  }),
  operation(RegistryService.getRecordingTrust, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: (_request, services) => readRecordingTrust(services),
  }),
];

/**
 * Returns every root CA that may have issued a recording signer's certificate, and the root proxies that may hold
 * recordings.
 */
async function readRecordingTrust({
  rotation,
  store,
}: RecordingServices): Promise<recording.GetRecordingTrustResponse> {
  const { trusted, compromised } = await rotation.listEveryRoot();
  const proxies = await store.list(IDENTITIES_PREFIX + PROXY_PREFIX, decodeIdentity);
  return {
    roots: trusted.map(({ pem }) => pem).join(''),
    distrustedRoots: compromised.map(({ pem }) => pem).join(''),
    rootProxies: proxies.flatMap(({ record }) =>
      record === undefined || record.revoked !== undefined
        ? []
        : { name: record.identity.slice(PROXY_PREFIX.length), notAfterMs: record.notAfterMs },
    ),
  };
}
