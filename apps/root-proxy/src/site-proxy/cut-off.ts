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
 * Returns why a site proxy must carry no connection, once no withdrawal of access can reach it: after an hour without a
 * registry, or as soon as a registry refuses its identity.
 */
export function findCutOff(link: CutOffDeps['link']): string | undefined {
  const { silentMs, reason } = link.silence();
  if (reason === 'denied') return 'the site proxy is refused by the server';
  return silentMs < SITE_PROXY_CUT_OFF_MS ? undefined : 'the site proxy has had no contact for an hour with the server';
}

/**
 * Closes a site proxy's connections when it is cut off. Its agents may be cut off with it, so nothing else would close
 * them. Returns a function that stops the checks.
 */
export function closeWhenCutOff({ proxy, link, dials, audit }: CutOffDeps): () => void {
  const timer = setInterval(() => {
    const reason = findCutOff(link);
    if (reason === undefined) return;
    const connections = dials.closeMatching(() => true, reason);
    if (connections === 0) return;
    const [self, details] = [`proxy/${proxy}`, { reason, sessions: 0, connections }];
    audit.record({ kind: 'identity.cut', actor: self, subject: self, outcome: 'done', details });
  }, CHECK_MS).unref();
  return () => clearInterval(timer);
}
