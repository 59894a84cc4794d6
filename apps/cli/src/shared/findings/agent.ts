/** The checks of `xylem doctor` and `xylem status` for an agent on this machine. */
import { describeLowDisk } from '@xylem/audit';
import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration } from '@xylem/status';
import { agentConfigFile } from '@xylem/client/host/installations';
import { BOOT_SERVICES } from '@xylem/client/host/boot-services';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Finding } from '@xylem/client/terminal/finding';
import type { LocalAgentStatus } from '../host/agent-status.ts';
import type { LocalServiceStatus } from '../host/service-status.ts';
import { describeTransport } from './transport.ts';

const MEGABYTE = 1_000_000;
const LOW_DISK_BYTES = 100 * MEGABYTE;

/** Returns findings for the agent's process, tunnels, certificate and audit disk. */
export function diagnoseAgent(status: LocalAgentStatus, now: number): readonly Finding[] {
  const hints = { log: logHint(status.directory), rejoin: 'join again: xylem join' };
  const findings = [
    checkProcess(status),
    ...checkTunnels(status),
    ...(status.process?.problem === null ? [describeTransport(status.process.connection)] : []),
    checkServiceCertificate(status, now, hints),
    checkServiceAudit(status),
  ];
  return findings.map((finding) => ({ ...finding, text: escapeUnprintable(finding.text) }));
}

function logHint(directory: string): string {
  return BOOT_SERVICES.has(directory) ? `see: ${BOOT_SERVICES.log(directory)}` : "see the agent's log";
}

function checkProcess({ directory, site, name, process }: LocalAgentStatus): Finding {
  const what = 'agent';
  if (process !== null) return { state: 'ok', what, text: `${name} of site ${site} is running (${directory})` };
  const start = BOOT_SERVICES.has(directory)
    ? BOOT_SERVICES.startCommand(directory, 'start')
    : `xylem leaf-agent --config ${shellCommand([agentConfigFile(directory)])}`;
  return {
    state: 'fail',
    what,
    text: `${name} of site ${site} does not respond at its ops.listen address; start it: ${start}`,
  };
}

function checkTunnels({ directory, root, process }: LocalAgentStatus): readonly Finding[] {
  if (process === null) return [];
  const what = 'tunnels';
  if (process.problem !== null) {
    const remedy = `check that this machine can reach ${root}, and ${logHint(directory)}`;
    return [{ state: 'fail', what, text: `${process.problem}; ${remedy}` }];
  }
  const { claimed, standby, missing } = process.tunnels;
  const text = `connected to ${claimed + standby} of ${claimed + standby + missing} root proxies through ${root} (${claimed} active, ${standby} spare)`;
  return [
    missing === 0 ? { state: 'ok', what, text } : { state: 'warn', what, text: `${text}; ${logHint(directory)}` },
  ];
}

export function checkServiceCertificate(
  { certificate, process }: LocalServiceStatus,
  now: number,
  hints: { readonly log: string; readonly rejoin: string },
): Finding {
  const what = 'certificate';
  if ('error' in certificate) return { state: 'fail', what, text: `${certificate.error}; ${hints.rejoin}` };
  const leftMs = Date.parse(certificate.notAfter) - now;
  const duration = formatApproximateDuration(Math.abs(leftMs));
  if (leftMs <= 0) {
    const remedy =
      "the service renews the certificate once it is running and can reach the root cluster, but needs approval after a long absence (xylem machines ls --pending); also check this machine's clock";
    return { state: 'fail', what, text: `expired ${duration} ago; ${remedy}` };
  }
  if (process?.isRenewalFailing !== true) return { state: 'ok', what, text: `expires in ${duration}` };
  return { state: 'warn', what, text: `expires in ${duration}, and renewal is failing; ${hints.log}` };
}

export function checkServiceAudit({ audit, process }: LocalServiceStatus): Finding {
  const what = 'audit';
  if (audit === null) return { state: 'ok', what, text: 'no audit file is configured (audit.file)' };
  const { file, freeBytes } = audit;
  if (freeBytes === null) return { state: 'fail', what, text: `the directory of ${file} is missing or inaccessible` };
  const text = `${file}, ${Math.floor(freeBytes / MEGABYTE)} MB free`;
  if (process?.isAuditWritable === false || freeBytes === 0)
    return { state: 'fail', what, text: `cannot write ${text}; free space on that disk or repair it` };
  const warning = freeBytes < LOW_DISK_BYTES ? `${text}; free space on that disk` : describeLowDisk(file);
  return warning === undefined ? { state: 'ok', what, text } : { state: 'warn', what, text: warning };
}
