import { METRIC, observeWebCertificate } from '@xylem/service';
import type { Metrics } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import type { AcmeRenewer } from './renewer.ts';

/** Encodes the state of the certificate for `xylem doctor`. Returns undefined if no name needs the certificate. */
export function encodeAcmeStatus(manager: AcmeRenewer): access.WebCertificateStatus | undefined {
  if (manager.wantedNames().length === 0) return undefined;
  const { certificate, failures } = manager.status();
  return {
    notBeforeMs: BigInt(certificate?.notBeforeMs ?? 0),
    notAfterMs: BigInt(certificate?.notAfterMs ?? 0),
    failures: failures.map((failure) => ({
      name: failure.name,
      detail: `${failure.detail}; ${manager.remedyFor(failure)}`,
      retryAtMs: BigInt(failure.retryAtMs),
    })),
  };
}

export function observeAcme(metrics: Metrics, manager: AcmeRenewer): void {
  observeWebCertificate(metrics, () => (manager.wantedNames().length === 0 ? undefined : manager.status().certificate));
  metrics.observe(METRIC.acmeFailures, () =>
    manager.status().failures.map(({ name, count }) => ({ labels: { name }, value: count })),
  );
}
