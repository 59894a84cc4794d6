import type { AuditLog } from '@xylem/audit';
import { SITE_PROXY_CUT_OFF_MS } from '@xylem/wire/registry';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import type { DialRouter } from '../routing/router.ts';

interface CutOffDeps {
  readonly proxy: string;
  readonly link: Pick<RegistryChannel, 'silence'>;
  readonly dials: Pick<DialRouter, 'closeMatching'>;
  readonly audit: Pick<AuditLog, 'record'>;
}

const CHECK_MS = 1_000;

/**
 * Closes a site proxy's connections once no withdrawal of access can reach it: after an hour without a registry, or as
 * soon as a registry refuses its identity. Its agents may be cut off with it, so nothing else would close them. Returns
 * a function that stops the checks.
 */
export function closeWhenCutOff({ proxy, link, dials, audit }: CutOffDeps): () => void {
  const timer = setInterval(() => {
    const { silentMs, reason: refusal } = link.silence();
    if (silentMs < SITE_PROXY_CUT_OFF_MS && refusal !== 'denied') return;
    const reason = `the site proxy ${refusal === 'denied' ? 'is refused by' : 'has had no contact for an hour with'} the server`;
    const connections = dials.closeMatching(() => true, reason);
    if (connections === 0) return;
    const [self, details] = [`proxy/${proxy}`, { reason, sessions: 0, connections }];
    audit.record({ kind: 'identity.cut', actor: self, subject: self, outcome: 'done', details });
  }, CHECK_MS).unref();
  return () => clearInterval(timer);
}
