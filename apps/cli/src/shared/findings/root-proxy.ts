/** The checks of `xylem doctor` and `xylem status` for a root proxy on this machine. */
import { escapeUnprintable } from '@xylem/base';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Finding } from '@xylem/client/terminal/finding';
import type { LocalRootProxyStatus } from '../host/root-proxy-status.ts';
import { checkServiceAudit, checkServiceCertificate } from './agent.ts';

const LOG_HINT = "see the root proxy's log";

/** Returns findings for the root proxy's process, registry session, certificate and audit disk. */
export function diagnoseRootProxy(status: LocalRootProxyStatus, now: number): readonly Finding[] {
  const rejoin = `give it a new join token: xylem tokens add --role proxy${status.isSiteProxy ? ' --site SITE' : ''}`;
  const hints = { log: LOG_HINT, rejoin };
  const findings = [
    ...checkProcess(status),
    ...checkSiteProxy(status),
    checkServiceCertificate(status, now, hints),
    checkServiceAudit(status),
  ];
  return findings.map((finding) => ({ ...finding, text: escapeUnprintable(finding.text) }));
}

function checkSiteProxy({ isSiteProxy, process }: LocalRootProxyStatus): readonly Finding[] {
  if (!isSiteProxy || process === null) return [];
  const what = 'site proxy';
  if (process.hasAgent) return [{ state: 'ok', what, text: 'an agent of its site uses it' }];
  const remedy =
    "check that the site's agents are running release 0.8 or later, and can reach the address that xylem status shows to an administrator (siteProxy.advertise)";
  return [{ state: 'warn', what, text: `no agent uses it, so it passes all traffic to the server; ${remedy}` }];
}

function checkProcess({ file, name, registries, process }: LocalRootProxyStatus): readonly Finding[] {
  const what = 'root proxy';
  if (process === null) {
    const start = `xylem root-proxy --config ${shellCommand([file])}`;
    return [
      {
        state: 'fail',
        what,
        text: `${name} does not respond at its ops.listen address; start its service, or run: ${start}`,
      },
    ];
  }
  const addresses = registries.join(', ');
  return [
    process.problem === null
      ? { state: 'ok', what, text: `${name} is running (${file})` }
      : { state: 'fail', what, text: `${name} is running but not ready: ${process.problem}; ${LOG_HINT}` },
    process.isRegistryConnected
      ? { state: 'ok', what: 'registry', text: `connected to one of ${addresses}` }
      : { state: 'fail', what: 'registry', text: `not connected; check that this machine can reach ${addresses}` },
  ];
}
