import { observeFileCredentials } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { CredentialError, openFileCredentials } from '@xylem/api';
import type { ServiceCredentials } from '@xylem/api';
import { loadRegistrySigningKey } from '@xylem/pki/statements';
import type { StatementKey } from '@xylem/pki/statements';
import type { RegistrySettings } from '../../config.ts';

/**
 * The externally issued certificate that `tls.*` configures. The registry also signs its statements with this
 * certificate's key.
 */
export interface ExternalCa {
  readonly tls: ServiceCredentials;
  readonly issuer: () => StatementKey;
}

/** Loads the `tls.*` files, if configured. Throws a CredentialError or KeyFileError if agents would reject them. */
export function openExternalCa(
  { tls: files, domain, id }: RegistrySettings,
  telemetry: Telemetry,
): ExternalCa | undefined {
  if (files === undefined) return undefined;
  let problem: string | undefined;
  const tls = observeFileCredentials(telemetry, (report) =>
    openFileCredentials({
      files,
      domain,
      identity: { kind: 'registry', registry: id },
      onEvent(event) {
        if (event.kind === 'untrusted') problem = event.detail;
        report(event);
      },
    }),
  );
  if (problem !== undefined) {
    tls.close();
    throw new CredentialError(problem);
  }
  let key = loadRegistrySigningKey(tls.current());
  tls.onChange((material) => (key = loadRegistrySigningKey(material)));
  return { tls, issuer: () => key };
}
