import { X509Certificate } from 'node:crypto';
import { basename, dirname } from 'node:path';
import { escapeUnprintable, errorMessage } from '@xylem/base';
import { StatusError, GrpcChannel } from '@xylem/grpc';
import { clientTransport, ConnectError, WebSocketConnectError } from '@xylem/net';
import { describeVulnerableRuntime } from '@xylem/service/runtime';
import { formatApproximateDuration } from '@xylem/status';
import {
  AFTER_ROOT_EXPIRY,
  KeyFileError,
  describeExpiredRoot,
  describeIdentity,
  fileTlsSource,
  findExpiredRoot,
  parseIdentity,
  readUriSansFromPem,
  isLogin,
} from '@xylem/pki';
import type { FileTlsSource } from '@xylem/pki';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { Option } from 'commander';
import type { Command } from 'commander';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { identityFiles, rootProxyRemedy, proxyTo, fetchNames } from '@xylem/client/cluster/root-proxy-client';
import { adminEnvironment, loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig, ConnectionFlags } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { addClientCommand, adminFlags, connectionFlags, withAdminOptions } from '@xylem/client/options/common';
import { fromGrpcError } from '@xylem/client/cluster/status-error';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readAgentConfig } from '@xylem/client/host/installations';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { CliFeature } from '@xylem/client/feature';
import { formatFinding } from '@xylem/client/terminal/finding';
import type { Finding } from '@xylem/client/terminal/finding';
import { readDelegation } from '@xylem/api';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { diagnoseMesh, diagnoseProduction, diagnoseRegistry } from './deployment.ts';
import { readAgentStatus } from '../../shared/host/agent-status.ts';
import { diagnoseAgent } from '../../shared/findings/agent.ts';
import { readRootProxyStatus } from '../../shared/host/root-proxy-status.ts';
import { diagnoseRootProxy } from '../../shared/findings/root-proxy.ts';
import { describeTransport } from '../../shared/findings/transport.ts';
import { LOCAL_DIR_OPTION, selectLocalServices } from '../../shared/host/local-services.ts';
import type { LocalServices } from '../../shared/host/local-services.ts';
import { hasValidLogin, preferLocalAdmin } from '../../shared/admin/local-admin.ts';
import { diagnoseSite } from './site.ts';
import { mayAudit } from '../../shared/findings/cluster.ts';
import { probeDockerSocket, probeNodes } from './probes.ts';

/** Warn when less than this fraction of the certificate lifetime remains. */
const EXPIRY_WARNING_RATIO = 0.1;
const MAX_ATTEMPTS = 8;
const SERVICE_CONFIG_FILES = new Set(['leaf-agent.yaml', 'root-proxy.yaml']);

interface Answer {
  readonly status: access.GetStatusResponse;
  readonly findings: readonly Finding[];
}

/**
 * Checks the identity, each configured root proxy, and then the mesh. A stage is skipped if an earlier failure makes it
 * impossible to run. Resolves with whether the login is usable for the registry checks.
 */
async function diagnose(config: ClientConfig, now: number, found: (finding: Finding) => void): Promise<boolean> {
  const tls = checkIdentity(config, now, found);
  if (tls === undefined) return false;
  if (readDelegation(config.identityDir) !== undefined) {
    tls.close();
    // A delegated login cannot read the deployment's status, so list its nodes instead.
    await fetchNames(config).then(
      ({ nodes }) =>
        found({
          state: nodes.length > 0 ? 'ok' : 'warn',
          what: 'nodes',
          text: escapeUnprintable(nodes.join(', ')) || 'none is online',
        }),
      (error: unknown) =>
        found({ state: 'fail', what: 'nodes', text: nameProfileInRemedies(errorMessage(error), config.identityDir) }),
    );
    return false;
  }
  const answers: Answer[] = [];
  for (const address of config.root) {
    const answer = await checkRoot(config, address, tls, found, answers.length === 0);
    if (answer === undefined) continue;
    answers.push(answer);
    const { proxies } = answer.status;
    if (proxies.length > 1) await checkBalancer(config, address, tls, proxies, found);
  }
  const [answer] = answers;
  tls.close();
  if (answer === undefined) return false;
  const { status, findings } = answer;
  findings.forEach(found);
  return mayAudit(status) && status.registryConnected && status.control?.storeSilentMs === 0n;
}

function checkIdentity(
  config: ClientConfig,
  now: number,
  found: (finding: Finding) => void,
): FileTlsSource | undefined {
  let tls: FileTlsSource;
  try {
    tls = fileTlsSource(identityFiles(config.identityDir));
  } catch (error) {
    if (!(error instanceof KeyFileError)) throw error;
    found({ state: 'fail', what: 'identity', text: error.message });
    return undefined;
  }
  const certificate = new X509Certificate(tls.current().cert);
  const uris = readUriSansFromPem(tls.current().cert);
  const identity = 'kind' in uris ? uris : parseIdentity(uris, config.domain);
  if (identity.kind === 'problem') found({ state: 'fail', what: 'identity', text: identity.detail });
  else {
    const state = isLogin(identity) ? 'ok' : 'warn';
    const note = isLogin(identity) ? '' : '; this command needs a user identity';
    found({ state, what: 'identity', text: `${describeIdentity(identity)} in ${config.identityDir}${note}` });
  }
  const expired = findExpiredRoot(tls.current().ca, now);
  if (expired === undefined) found(checkValidity(certificate, now));
  else found({ state: 'fail', what: 'validity', text: `${describeExpiredRoot(expired)}; ${AFTER_ROOT_EXPIRY}` });
  return tls;
}

function checkValidity(certificate: X509Certificate, now: number): Finding {
  const from = Date.parse(certificate.validFrom);
  const to = Date.parse(certificate.validTo);
  const what = 'validity';
  if (now < from)
    return {
      state: 'fail',
      what,
      text: `not valid for another ${formatApproximateDuration(from - now)}; check this machine's clock`,
    };
  if (now >= to)
    return {
      state: 'fail',
      what,
      text: `expired ${formatApproximateDuration(now - to)} ago; log in or join again, or issue a new certificate`,
    };
  const state = to - now < (to - from) * EXPIRY_WARNING_RATIO ? 'warn' : 'ok';
  return { state, what, text: `${formatApproximateDuration(to - now)} left, until ${new Date(to).toISOString()}` };
}

async function checkRoot(
  config: ClientConfig,
  address: string,
  tls: FileTlsSource,
  found: (finding: Finding) => void,
  checksMesh: boolean,
): Promise<Answer | undefined> {
  const what = `root ${address}`;
  const answered: string[] = [];
  const channel = new GrpcChannel({
    address,
    onConnected: (at) => answered.push(at),
    proxy: proxyTo(address),
    transport: clientTransport(),
    tls,
    serverName: config.domain,
    timeoutMs: config.timeoutMs,
    maxMessageBytes: MAX_ANSWER_BYTES,
  });
  try {
    const started = performance.now();
    await channel.connect();
    const connected = performance.now() - started;
    const status = await channel.unary(AccessService.getStatus, {}, config.timeoutMs);
    found({
      state: 'ok',
      what,
      text: `${escapeUnprintable(status.answeredBy)} is reachable, connected in ${formatApproximateDuration(connected)}`,
    });
    const [reached = address] = answered;
    if (config.root.includes(reached) && reached !== address)
      found({
        state: 'fail',
        what,
        text: `the answer came from ${reached}; to check ${address} alone, run: xylem doctor --root ${address}`,
      });
    else if (reached !== address)
      found({
        state: 'warn',
        what,
        text: `the answer came from ${reached}; to save that address, run: xylem login --root ${reached}`,
      });
    const choice = clientTransport()?.choice(reached);
    if (choice !== undefined) found(describeTransport(choice));
    return { status, findings: checksMesh ? await diagnoseMesh(channel, config, status) : [] };
  } catch (error) {
    if (error instanceof ConnectError)
      found({
        state: 'fail',
        what,
        text: `${error.stage}: ${escapeUnprintable(error.detail)}${tlsRemedy(error, config)}`,
      });
    else if (error instanceof StatusError)
      found({
        state: 'fail',
        what,
        text: `connected, but ${fromGrpcError('it', error, rootProxyRemedy(error)).message}`,
      });
    else throw error;
    return undefined;
  } finally {
    channel.close();
  }
}

/** Returns the remedy for a TLS failure, which is caused by the wrong CA, the wrong port or a load balancer. */
function tlsRemedy(error: ConnectError, { identityDir }: ClientConfig): string {
  // Skip errors whose detail already includes a remedy.
  if (error.stage !== 'tls' || error instanceof WebSocketConnectError || error.hint !== undefined) return '';
  if (error.reason === 'server-closed')
    return "; behind a load balancer, check that a root proxy passes its health check and that its PROXY protocol setting matches the balancers key in the root proxies' configuration; a root proxy logs the cause as handshake.failed";
  return `; check that ${identityFiles(identityDir).ca} belongs to this root cluster and that the address is a root proxy's public port (listen, default 7200)`;
}

/**
 * Opens several connections to detect a load balancer that still routes to a failed root proxy, or never routes to a
 * healthy one.
 */
async function checkBalancer(
  { domain, timeoutMs, root }: ClientConfig,
  address: string,
  tls: FileTlsSource,
  proxies: readonly access.ProxyStatus[],
  found: (finding: Finding) => void,
): Promise<void> {
  let attempts = 0;
  const reached = new Set<string>();
  const failures: string[] = [];
  const attempt = async (): Promise<void> => {
    attempts += 1;
    const route = { address, proxy: proxyTo(address), transport: clientTransport() };
    const channel = new GrpcChannel({ ...route, tls, serverName: domain, timeoutMs });
    try {
      await channel.connect();
      const identity = parseIdentity(channel.peer?.uris ?? [], domain);
      if (identity.kind === 'proxy') reached.add(identity.proxy);
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
      failures.push(`${error.stage}: ${error.detail}`);
    } finally {
      channel.close();
    }
  };
  // The address may be that of a single root proxy rather than a balancer. Report an unreached root proxy only if no
  // agent reaches it directly either.
  const relayed = proxies.filter(
    ({ tunnels }) => root.length === 1 && tunnels.length > 0 && tunnels.every(({ via }) => via !== ''),
  );
  const listMissed = (): string[] => relayed.flatMap(({ proxy }) => proxy?.id ?? []).filter((id) => !reached.has(id));
  do await Promise.all(Array.from({ length: Math.min(MAX_ATTEMPTS, 2 * proxies.length) }, attempt));
  while (failures.length === 0 && listMissed().length > 0 && attempts < MAX_ATTEMPTS * proxies.length);
  const what = `balancer ${address}`;
  const names = [...reached].toSorted().join(', ');
  if (failures.length === 0 && listMissed().length > 0) {
    const text = `none of ${attempts} connections reached ${listMissed().join(', ')}, which agents reach only through another root proxy; unless that is intended, check the load balancer's backends and health checks`;
    return found({ state: 'warn', what, text: escapeUnprintable(text) });
  }
  if (failures.length === 0) return found({ state: 'ok', what, text: `${attempts} connections reached ${names}` });
  const text = `${failures.length} of ${attempts} connections failed (${escapeUnprintable(failures[0] ?? '')}), the others reached ${names}; check the load balancer's health checks`;
  found({ state: 'warn', what, text });
}

/** Checks the services on this machine. If a service cannot be inspected, reports a finding instead of throwing. */
async function diagnoseLocalServices(
  { servers, agents, rootProxies }: LocalServices,
  features: readonly CliFeature[],
  found: (finding: Finding) => void,
): Promise<void> {
  const reportAs = (what: string) => (error: unknown) => {
    if (!(error instanceof CommandError)) throw error;
    found({ state: 'fail', what, text: error.message });
  };
  for (const { adminDir, config } of servers) {
    await diagnoseRegistry({ adminDir }, found).catch(reportAs('registry'));
    if (config !== undefined) await diagnose(config, Date.now(), found);
  }
  for (const file of rootProxies) {
    const status = await readRootProxyStatus(file).catch(reportAs('configuration'));
    if (status !== undefined) for (const finding of diagnoseRootProxy(status, Date.now())) found(finding);
  }
  for (const directory of agents) {
    const config = await readAgentConfig(directory).catch(reportAs('configuration'));
    if (config === undefined) continue;
    for (const finding of diagnoseAgent(await readAgentStatus(directory, config), Date.now())) found(finding);
    for (const finding of await diagnoseSite(config)) found(finding);
    for (const finding of await probeNodes(config)) found(finding);
    for (const finding of await probeDockerSocket(config)) found(finding);
    for (const feature of features)
      for (const finding of (await feature.diagnoseAgent?.(directory, config)) ?? []) found(finding);
  }
}

async function runChecks(
  command: Command,
  features: readonly CliFeature[],
  found: (finding: Finding) => void,
): Promise<void> {
  if (command.getOptionValue('upgrade') === true)
    return (await import('./upgrade/upgrade.ts')).diagnoseUpgrade(command, found);
  const admin = adminFlags(command);
  if (command.getOptionValue('production') === true) return (await diagnoseProduction(admin)).forEach(found);
  if (admin.adminDir !== undefined) return diagnoseRegistry(admin, found);
  const local = selectLocalServices(command);
  if (local !== undefined) return diagnoseLocalServices(local, features, found);
  const config = loadDoctorConfig(connectionFlags(command));
  // An administration container uses the registry's credentials as its login.
  const { adminDir } = adminEnvironment();
  if (adminDir === config.identityDir)
    return diagnoseLocalServices({ servers: [{ adminDir, config }], agents: [], rootProxies: [] }, features, found);
  const canAskRegistry = await diagnose(config, Date.now(), found);
  for (const { diagnoseClient } of features) for (const finding of (await diagnoseClient?.()) ?? []) found(finding);
  await addRegistryWarnings(admin, canAskRegistry, found);
}

/**
 * Adds the registry's findings, if the user is an administrator or this machine is a server of the login's deployment.
 * Failures are reported as warnings, because the exit status should reflect only the user's login.
 */
async function addRegistryWarnings(
  flags: AdminFlags,
  canUseLogin: boolean,
  found: (finding: Finding) => void,
): Promise<void> {
  let adminDir: string | undefined;
  try {
    if (hasValidLogin()) ({ adminDir } = preferLocalAdmin(flags));
    if (adminDir === undefined && !canUseLogin) return;
    const route = adminDir === undefined ? { ...flags, prefersLogin: true } : { adminDir };
    await diagnoseRegistry(route, (finding) => finding.state !== 'ok' && found({ ...finding, state: 'warn' }));
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    found({ state: 'warn', what: adminDir === undefined ? 'administration' : 'local registry', text: error.message });
  }
}

/** Loads the client's settings. If `--config` names a service's file by mistake, the error suggests `--dir`. */
function loadDoctorConfig(flags: ConnectionFlags): ClientConfig {
  try {
    return loadClientConfig(flags);
  } catch (cause) {
    const { config: file = '' } = flags;
    if (!(cause instanceof CommandError) || !SERVICE_CONFIG_FILES.has(basename(file))) throw cause;
    const problem = `--config takes the client's settings, but ${file} configures a service`;
    const remedy = `to check that service, run: xylem doctor --dir ${shellCommand([dirname(file)])}`;
    throw new CommandError(STATUS.usage, `${problem}; ${remedy}`, { cause });
  }
}

const DOCTOR_HELP = `
Without a login, checks the server, root proxy or agent that runs on this machine.
With --admin-dir, checks only the registry: revocations, overdue renewals, pending approvals and CA rotation.
--production and --upgrade are for administrators and auditors; see production.md and upgrade.md in docs/operate.`;

export function addDoctorCommand(program: Command, terminal: Terminal, features: readonly CliFeature[]): void {
  withAdminOptions(addClientCommand(program, 'doctor', 'diagnose connectivity and configuration problems'))
    .option(...LOCAL_DIR_OPTION)
    .addOption(
      new Option(
        '--production',
        'check second factors, wildcard rules, retention, backups and redundancy; other problems are reported only as warnings',
      ).conflicts('dir'),
    )
    .addOption(
      new Option(
        '--upgrade',
        'list what an upgrade to the release of this executable would cut off or change; run it before the upgrade',
      ).conflicts('production'),
    )
    .option(...JSON_OPTION)
    .addHelpText('after', DOCTOR_HELP)
    .action(async ({ json }: JsonFlag, self: Command) => {
      const findings: Finding[] = [];
      const found = (finding: Finding): void => {
        // Skip duplicates: on a server, both the registry and the root proxy report the registry's problems.
        if (finding.state !== 'ok' && findings.some((each) => each.what === finding.what && each.text === finding.text))
          return;
        findings.push(finding);
        if (json !== true) terminal.out(formatFinding(finding));
      };
      await runChecks(self, features, found);
      const runtime = describeVulnerableRuntime();
      if (runtime !== undefined) found({ state: 'warn', what: 'runtime', text: `this command: ${runtime}` });
      const failures = findings.filter(({ state }) => state === 'fail').length;
      if (json === true) terminal.out(formatJsonOutput({ ok: failures === 0, findings }));
      if (failures > 0) throw new CommandError(STATUS.failed, `${failures} of the checks failed`);
    });
}
