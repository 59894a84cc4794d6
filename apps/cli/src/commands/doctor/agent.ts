/** The checks of `xylem doctor` and `xylem status` for an agent on this machine. */
import { connect } from 'node:net';
import { describeLowDisk } from '@xylem/audit';
import { escapeUnprintable, formatPort, isUdp } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import { runsInContainer } from '@xylem/platform';
import { parseServiceAddress } from '@xylem/service';
import { formatApproximateDuration } from '@xylem/status';
import { agentConfigFile } from '@xylem/client/host/installations';
import { BOOT_SERVICES } from '@xylem/client/host/boot-services';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Finding } from '@xylem/client/terminal/finding';
import type { LocalAgentStatus } from '../../shared/host/agent-status.ts';
import type { LocalServiceStatus } from '../../shared/host/service-status.ts';
import { describeTransport } from './transport.ts';

const MEGABYTE = 1_000_000;
const LOW_DISK_BYTES = 100 * MEGABYTE;
const PROBE_TIMEOUT_MS = 3_000;
const PROBE_BATCH = 64;
/** Limits how long the probes can take on a network that drops packets. */
const MAX_PROBES = 256;
const CONTAINER_REMEDY =
  'the agent runs in a container, so localhost is that container, and another container must share a Docker network with it';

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

/** Connects to each TCP port and Unix socket of the agent's nodes, and returns one finding for each node. */
export async function probeNodes(
  { nodes, leaf }: AgentConfig,
  isInContainer = runsInContainer(),
): Promise<readonly Finding[]> {
  // MySQL blocks a host that keeps connecting without a login, so databases have their own check.
  const plain = nodes.filter(({ database }) => database === undefined);
  const all = plain.flatMap(({ name, ports }) => ports.map((port) => ({ name, ...port })));
  const targets = all.filter(({ port }) => !isUdp(port)).slice(0, MAX_PROBES);
  const failures = new Map<object, string | undefined>();
  for (let at = 0; at < targets.length; at += PROBE_BATCH) {
    const batch = targets.slice(at, at + PROBE_BATCH);
    await Promise.all(batch.map(async (target) => failures.set(target, await probe(target.address))));
  }
  return [...Map.groupBy(all, ({ name }) => name)].map(([name, ports]): Finding => {
    const what = `node ${name}.${leaf}`;
    const failed = ports.filter((port) => failures.get(port) !== undefined);
    if (failed.length > 0) {
      const listed = failed.map((each) => `port ${formatPort(each.port)} at ${each.address} (${failures.get(each)})`);
      const text = `cannot connect to ${listed.join(', ')}; start the service, or correct its address with xylem nodes`;
      return { state: 'fail', what, text: escapeUnprintable(isInContainer ? `${text}; ${CONTAINER_REMEDY}` : text) };
    }
    const checked = ports.filter((port) => failures.has(port)).length;
    const unchecked = checked < ports.length ? `; ${ports.length - checked} not checked (UDP, or too many ports)` : '';
    return { state: 'ok', what, text: `${checked} of ${ports.length} ports accept connections${unchecked}` };
  });
}

/** Warns if discovery cannot open Docker's socket. Only in a container does this command have the agent's groups. */
export async function probeDockerSocket(
  { discover: { docker } }: AgentConfig,
  isInContainer = runsInContainer(),
): Promise<readonly Finding[]> {
  if (!docker.enabled || !isInContainer) return [];
  const failure = await probe(`unix:${docker.socket.replace(/^unix:\/\//, '')}`);
  if (failure === undefined) return [];
  const remedy =
    "mount the engine's socket there, and add the socket's group to the container (DOCKER_GID in deploy/agent)";
  const text = `cannot open ${docker.socket} (${failure}), so no container is offered; ${remedy}`;
  return [{ state: 'warn', what: 'discovery', text: escapeUnprintable(text) }];
}

/** Resolves with the error code, or with undefined if the address accepts a connection. */
function probe(text: string): Promise<string | undefined> {
  const address = parseServiceAddress(text);
  if (address === undefined) return Promise.resolve('invalid address');
  return new Promise((resolve) => {
    const socket = connect({ ...address, timeout: PROBE_TIMEOUT_MS });
    const finish = (failure?: string): void => {
      socket.destroy();
      resolve(failure);
    };
    socket.once('connect', () => finish()).once('timeout', () => finish('timed out'));
    socket.on('error', (error: NodeJS.ErrnoException) => finish(error.code ?? error.message));
  });
}
